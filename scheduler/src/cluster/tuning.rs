//! What operators decide while the cluster runs: options, and the number of replicas. Kept on disk, so that it outlives the scheduler.

use super::Cluster;
use crate::change::{self, Change};
use crate::error::{Error, Result};
use crate::options::{Options, TUNABLES};

/// Most replicas of a region. More cost each write, and save no data that seven would lose.
const REPLICAS_MAX: u64 = 7;
/// What the number of replicas is called among the options.
const REPLICAS: &str = "replicas";

/// An option, as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name.
    pub name: &'static str,
    /// What it does.
    pub what: &'static str,
    /// Its value; 0 and 1 are *off* and *on* if it is a switch.
    pub value: u64,
    /// Whether somebody has set it, so that the scheduler's flags do not count.
    pub is_set: bool,
}

impl Cluster {
    /// How eagerly regions are moved, but for what operators have set. Volatile.
    pub fn set_options(&mut self, defaults: Options) {
        self.defaults = defaults;
        self.options = defaults;
        for tunable in &TUNABLES {
            if let Some(value) = self.tuned.get(tunable.name) {
                (tunable.set)(&mut self.options, *value);
            }
        }
    }

    /// Sets an option for good; `None`: back to what the scheduler was started with.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a name that is none, or a value that makes no sense.
    pub fn tune(&mut self, name: &str, value: Option<u64>) -> Result<()> {
        if name == REPLICAS {
            let value = value.ok_or_else(|| Error::Invalid("replicas: there is no default".to_owned()))?;
            return self.set_replicas(value);
        }
        let tunable = TUNABLES.iter().find(|tunable| tunable.name == name);
        let (low, high) = tunable.map(|tunable| tunable.range).ok_or_else(|| {
            let names: Vec<&str> = TUNABLES.iter().map(|tunable| tunable.name).collect();
            Error::Invalid(format!("there is no option {name}: choose {REPLICAS}, {}", names.join(", ")))
        })?;
        let key = change::named(change::OPTION, name);
        match value {
            Some(value) if !(low..=high).contains(&value) => {
                return Err(Error::Invalid(format!(
                    "{name} is {value}: it must be between {low} and {high}"
                )));
            }
            Some(value) => {
                self.tuned.insert(name.to_owned(), value);
                self.changes.push(Change::put_number(&key, value));
            }
            None => {
                self.tuned.remove(name);
                self.changes.push(Change::delete(key));
            }
        }
        self.set_options(self.defaults);
        Ok(())
    }

    /// All that can be tuned, as it is now.
    pub fn settings(&self) -> Vec<Setting> {
        let replicas = Setting {
            name: REPLICAS,
            what: "Number of replicas of each region, each on a different store",
            value: self.config.replicas as u64,
            is_set: true,
        };
        let others = TUNABLES.iter().map(|tunable| Setting {
            name: tunable.name,
            what: tunable.what,
            value: (tunable.get)(&self.options),
            is_set: self.tuned.contains_key(tunable.name),
        });
        std::iter::once(replicas).chain(others).collect()
    }

    /// Changes how many peers each region has. Regions that exist follow, one after the other.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a number that makes no sense, or if there are fewer stores.
    pub fn set_replicas(&mut self, replicas: u64) -> Result<()> {
        let stores = self.stores(false).count() as u64;
        if replicas == 0 || replicas > REPLICAS_MAX {
            return Err(Error::Invalid(format!(
                "replicas is {replicas}: it must be between 1 and {REPLICAS_MAX}"
            )));
        }
        if replicas > stores {
            return Err(Error::Invalid(format!(
                "{replicas} replicas need as many stores: {stores} are there"
            )));
        }
        if self.config.replicas as u64 != replicas {
            self.config.replicas = replicas as usize;
            self.save_config();
            self.maybe_bootstrap();
        }
        Ok(())
    }
}
