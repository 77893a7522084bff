//! The checks and cluster commands that the raw and the transactional scenarios share.

use std::error::Error;
use std::process::Command;
use std::time::Duration;

use tikv_client::Config;

pub type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// How long clients keep running while stores are killed.
pub const KILL_TEST_DURATION: Duration = Duration::from_secs(20);

/// Returns the client's settings. It uses TLS if the environment variables `TINYKV_CACERT`, `TINYKV_CERT` and
/// `TINYKV_KEY` are all set.
pub fn config() -> Config {
    // By default, this client accepts no response above 4 MiB, from TiKV either.
    let config = Config::default().with_grpc_max_decoding_message_size(128 << 20);
    match ["TINYKV_CACERT", "TINYKV_CERT", "TINYKV_KEY"].map(std::env::var) {
        [Ok(ca), Ok(cert), Ok(key)] => config.with_security(ca, cert, key),
        _ => config,
    }
}

/// Returns an error that shows `actual`, unless it equals `expected`.
pub fn check<T: PartialEq + std::fmt::Debug>(description: &str, actual: T, expected: T) -> Result<()> {
    if actual == expected {
        println!("  {description}");
        return Ok(());
    }
    Err(format!("{description}: expected {expected:?}, but got {actual:?}").into())
}

/// Runs `tinykv-ctl`, and returns what it prints.
pub fn ctl(args: &[&str]) -> Result<String> {
    let output = Command::new(std::env::var("TINYKV_CTL")?).args(args).output()?;
    if !output.status.success() {
        return Err(format!("{args:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Uses `tinykv-ctl` to split regions at six keys that start with `prefix`. After each split, it transfers
/// the leadership of the region that holds the split key to a follower. `kind` is the `tinykv-ctl` option
/// that says whether the keys are raw or transactional.
pub fn change_regions(kind: &str, prefix: &str) -> std::result::Result<(), String> {
    for n in 0..6 {
        let key = format!("{prefix}{n}");
        ctl(&["region", "split", kind, &key]).map_err(|error| error.to_string())?;
        let output = ctl(&["region", "show", kind, &key]).map_err(|error| error.to_string())?;
        let region = output.split_whitespace().nth(1).unwrap_or_default().to_owned();
        let follower = output.lines().skip(1).find(|line| !line.contains("leader")).unwrap_or_default();
        let store = follower.split_whitespace().last().unwrap_or_default();
        ctl(&["region", "transfer", &region, store]).map_err(|error| error.to_string())?;
    }
    Ok(())
}
