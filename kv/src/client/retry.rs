//! Retries: each of these functions repeats a step until it succeeds or the link's time is up.

use bytes::Bytes;

use super::error::{Error, Result};
use super::link::{Link, Lost};

/// Gets a timestamp, with retries.
pub(super) async fn timestamp(link: &mut impl Link) -> Result<u64> {
    let mut attempts = 0;
    loop {
        match link.timestamp().await {
            Ok(ts) => return Ok(ts),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// Calls [`Link::region_end`], with retries.
pub(super) async fn region_end(link: &mut impl Link, key: &[u8]) -> Result<Bytes> {
    let mut attempts = 0;
    loop {
        match link.region_end(key).await {
            Ok(end) => return Ok(end),
            Err(Lost { why, .. }) => rest(link, &mut attempts, why).await?,
        }
    }
}

/// Backs off before the next attempt. Fails with `why` if the time is up.
pub(super) async fn rest(link: &mut impl Link, attempts: &mut u32, why: String) -> Result<()> {
    if !link.rest(*attempts).await {
        return Err(Error::Timeout(why));
    }
    *attempts += 1;
    Ok(())
}
