//! Options that an administrator changes while the cluster runs, including the number of replicas. They are
//! persisted, so they survive a restart of the scheduler.

use super::Cluster;
use crate::change::{self, Change};
use crate::error::{Error, Result};
use crate::options::{Options, TUNABLES};

/// The maximum number of replicas of a region. More replicas would slow every write for hardly any more
/// safety.
const REPLICAS_MAX: u64 = 7;
/// The name of the option that sets the number of replicas per region.
const REPLICAS: &str = "replicas";

/// An option and its current value, as `tinykv-ctl config` lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The option's name.
    pub name: &'static str,
    /// A one-line description of the option.
    pub what: &'static str,
    /// The current value of this scheduler option. For an on/off option, 0 means off and 1 means on.
    pub value: u64,
    /// Whether an administrator has set the value, which then overrides the scheduler's flags.
    pub is_set: bool,
}

impl Cluster {
    /// Sets the default placement options. They are not persisted, and options that an administrator has set
    /// override them.
    pub fn set_options(&mut self, defaults: Options) {
        self.defaults = defaults;
        self.options = defaults;
        for tunable in &TUNABLES {
            if let Some(value) = self.overrides.get(tunable.name) {
                (tunable.set)(&mut self.options, *value);
            }
        }
    }

    /// Sets and persists an option. `None` restores the value that the scheduler was started with.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an unknown name or a value outside the option's range.
    pub fn override_option(&mut self, name: &str, value: Option<u64>) -> Result<()> {
        if name == REPLICAS {
            let value = value.ok_or_else(|| {
                Error::Invalid(
                    "cannot reset the option `replicas`, because it has no default: specify a value"
                        .to_owned(),
                )
            })?;
            return self.set_replicas(value);
        }
        let tunable = TUNABLES.iter().find(|tunable| tunable.name == name);
        let (low, high) = tunable.map(|tunable| tunable.range).ok_or_else(|| {
            let names: Vec<&str> = TUNABLES.iter().map(|tunable| tunable.name).collect();
            Error::Invalid(format!(
                "there is no option {name}: the valid names are {REPLICAS}, {}",
                names.join(", ")
            ))
        })?;
        let key = change::named(change::OPTION, name);
        match value {
            Some(value) if !(low..=high).contains(&value) => {
                return Err(Error::Invalid(format!(
                    "{name} is {value}: it must be between {low} and {high}"
                )));
            }
            Some(value) => {
                self.overrides.insert(name.to_owned(), value);
                self.changes.push(Change::put_number(&key, value));
            }
            None => {
                self.overrides.remove(name);
                self.changes.push(Change::delete(key));
            }
        }
        self.set_options(self.defaults);
        Ok(())
    }

    /// Returns all run-time options with their current values.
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
            is_set: self.overrides.contains_key(tunable.name),
        });
        std::iter::once(replicas).chain(others).collect()
    }

    /// Sets the number of replicas per region. The replica checker then adjusts the existing regions.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `replicas` is not between 1 and 7, or exceeds the number of stores.
    pub fn set_replicas(&mut self, replicas: u64) -> Result<()> {
        let stores = self.stores(false).count() as u64;
        if replicas == 0 || replicas > REPLICAS_MAX {
            return Err(Error::Invalid(format!(
                "replicas is {replicas}: it must be between 1 and {REPLICAS_MAX}"
            )));
        }
        if replicas > stores {
            return Err(Error::Invalid(format!(
                "cannot keep {replicas} replicas of each region on only {stores} stores: start more stores \
                 first"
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
