//! Lists the keys of the configuration file, and suggests one for a name that is unknown.
//!
//! The list comes from the derived `Deserialize` implementations, so a new field is included automatically.

use runtime::advice::closest_name;
use serde::de::{self, DeserializeOwned, Deserializer, Visitor};

/// The options that TiKV names differently, as pairs of TiKV's name and TinyKV's name.
const TIKV_NAMES: [(&str, &str); 14] = [
    ("data_dir", "path"),
    ("endpoints", "scheduler"),
    ("log_level", "loglevel"),
    ("reserve_space", "reserve_bytes"),
    ("region_max_size", "region_bytes_max"),
    ("region_split_size", "region_split_bytes"),
    ("raft_base_tick_interval", "raft_base_tick_ms"),
    ("raft_entry_max_size", "raft_entry_bytes_max"),
    ("raft_max_size_per_msg", "raft_message_bytes_max"),
    ("raft_max_inflight_msgs", "raft_inflight_messages_max"),
    ("raft_log_gc_size_limit", "raft_log_gc_bytes_limit"),
    ("raft_log_gc_tick_interval", "raft_log_gc_ticks"),
    ("hibernate_regions", "hibernate_ticks"),
    ("notify_capacity", "mailbox_capacity"),
];

/// The names of the configuration file's sections, each with the keys that it accepts.
pub(super) struct Keys(pub(super) Vec<(&'static str, Vec<&'static str>)>);

impl Keys {
    /// Returns the keys of `section`, or `None` if there is no such section.
    pub(super) fn of(&self, section: &str) -> Option<&[&'static str]> {
        self.0.iter().find(|(name, _)| *name == section).map(|(_, keys)| keys.as_slice())
    }

    /// Returns a hint for the unknown configuration section `name`: a known section with a similar name, or
    /// else the list of all sections.
    pub(super) fn suggest_section(&self, name: &str) -> String {
        let names = self.0.iter().map(|(name, _)| *name);
        match closest_name(name, names.clone()) {
            Some(section) => format!("did you mean [{section}]?"),
            None => format!("the sections are [{}]", names.collect::<Vec<_>>().join("], [")),
        }
    }

    /// Returns advice on a `key` that is unknown in `section`, if a known key is similar.
    pub(super) fn suggest_key(&self, section: &str, key: &str) -> Option<String> {
        let renamed = TIKV_NAMES.iter().find(|(tikv, _)| *tikv == key.replace('-', "_"));
        let all_keys = self.0.iter().flat_map(|(_, keys)| keys.iter().copied());
        let suggestion = closest_name(renamed.map_or(key, |(_, local_name)| local_name), all_keys)?;
        let (suggested_section, _) = self.0.iter().find(|(_, keys)| keys.contains(&suggestion))?;
        Some(match (suggestion == key, *suggested_section == section) {
            (true, _) => format!("it belongs in [{suggested_section}]"),
            (false, true) => format!("did you mean {suggestion}?"),
            (false, false) => format!("did you mean {suggestion} in [{suggested_section}]?"),
        })
    }
}

/// Returns the field names that the struct `T` accepts, including aliases.
pub(super) fn fields<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut fields: &[&str] = &[];
    // The probe always fails, after it has recorded the names.
    drop(T::deserialize(Probe(&mut fields)));
    fields
}

/// A deserializer that only records which fields a struct asks for.
struct Probe<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom(
            "cannot deserialize a configuration value: `Probe` only collects the field names of a struct",
        ))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tikv_name_maps_to_an_existing_key() {
        let keys = crate::config::Config::keys();
        for (tikv, local_name) in TIKV_NAMES {
            assert!(
                keys.0.iter().any(|(_, keys)| keys.contains(&local_name)),
                "{tikv}: there is no key {local_name}"
            );
        }
    }
}
