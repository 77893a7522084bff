//! Shards, which divide a long check between several machines.

use std::str::FromStr;

use anyhow::{Context, Error, Result, ensure};

/// One machine's share of a long check, written `i/n`. It contains every work item whose index equals `i`
/// modulo `n`, so shards may be numbered from 0 or from 1.
#[derive(Clone, Copy, Debug)]
pub struct Shard {
    remainder: usize,
    count: usize,
}

impl Shard {
    /// Returns whether the item at `index` belongs to this shard.
    pub fn contains(self, index: usize) -> bool {
        index % self.count == self.remainder
    }
}

impl FromStr for Shard {
    type Err = Error;

    fn from_str(text: &str) -> Result<Shard> {
        const USAGE: &str = "write a shard as i/n with i from 1 to n, such as 2/4";
        let (index, count) = text.split_once('/').context(USAGE)?;
        let count: usize = count.parse().ok().filter(|count| *count > 0).context(USAGE)?;
        let index: usize = index.parse().context(USAGE)?;
        ensure!(index <= count, USAGE);
        Ok(Shard { remainder: index % count, count })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_shards_are_rejected() {
        for text in ["", "2", "1/0", "5/4", "-1/4", "a/4", "1/b"] {
            assert!(text.parse::<Shard>().unwrap_err().to_string().contains("such as 2/4"), "{text}");
        }
    }
}
