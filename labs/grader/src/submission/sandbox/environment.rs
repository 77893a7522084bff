//! The environment variables that enter the sandbox. CI platforms keep secrets in the environment.

use std::ffi::OsString;

/// Returns whether cargo and the test processes may see an environment variable.
pub fn is_allowed_variable(name: &str) -> bool {
    let is_standard = ["PATH", "HOME", "LANG", "LC_ALL", "LD_LIBRARY_PATH", "CC", "AR"].contains(&name);
    let is_apple = ["SDKROOT", "DEVELOPER_DIR", "MACOSX_DEPLOYMENT_TARGET"].contains(&name);
    let has_allowed_prefix = ["CARGO", "RUST", "TINYKV"].iter().any(|start| name.starts_with(start));
    let is_secret =
        ["TOKEN", "SECRET", "PASSWORD", "CREDENTIAL", "PROXY"].iter().any(|word| name.contains(word));
    is_standard || is_apple || (has_allowed_prefix && !is_secret)
}

/// Returns the variables of this process that source code may read with `env!`. Cargo has added those of its
/// configuration, and needs the address of a registry even if that has a password.
pub fn for_rustc() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|(name, value)| {
        let has_login = value.to_string_lossy().split_once("://").is_some_and(|(_, rest)| rest.contains('@'));
        name == "OUT_DIR" || name == "TMPDIR" || is_allowed_variable(&name.to_string_lossy()) && !has_login
    })
}
