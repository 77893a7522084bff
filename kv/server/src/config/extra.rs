//! The home of a store's new options.

use serde::{Deserialize, Serialize};

/// The keys of `[server]` that [`ServerConfig`](super::ServerConfig) lacks. Programs may list all fields of that
/// struct, so it cannot grow. This one can.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExtraServerConfig {}

const DEFAULTS: ExtraServerConfig = ExtraServerConfig {};

impl Default for ExtraServerConfig {
    fn default() -> ExtraServerConfig {
        DEFAULTS
    }
}
