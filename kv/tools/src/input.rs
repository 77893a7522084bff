//! Reads standard input up to a limit, so that input which no store would accept costs little memory.

use std::io::{BufRead, Read};

use anyhow::{Result, ensure};
use runtime::units::Unit;

/// The option that limits a value or a line on standard input.
#[derive(clap::Args, Clone, Copy)]
pub(crate) struct InputLimit {
    /// Maximum size of a value or a line on standard input. Raise it together with the stores' request_bytes_max
    #[arg(
        long, value_name = "SIZE", default_value = "32MiB", allow_hyphen_values = true,
        value_parser = Unit::Bytes.parser(1..=u32::MAX.into())
    )]
    input_bytes_max: u64,
}

impl InputLimit {
    pub(crate) fn read_to_end(self, input: impl Read) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        input.take(self.input_bytes_max + 1).read_to_end(&mut bytes)?;
        self.check(bytes)
    }

    /// Returns the next line with its line ending, or `None` at the end of `input`.
    pub(crate) fn read_line(self, input: &mut impl BufRead) -> Result<Option<String>> {
        let mut bytes = Vec::new();
        input.take(self.input_bytes_max + 1).read_until(b'\n', &mut bytes)?;
        Ok(Some(String::from_utf8(self.check(bytes)?)?).filter(|line| !line.is_empty()))
    }

    fn check(self, bytes: Vec<u8>) -> Result<Vec<u8>> {
        ensure!(
            bytes.len() as u64 <= self.input_bytes_max,
            "it is larger than {}. If the stores accept that much, raise --input-bytes-max",
            Unit::Bytes.format(self.input_bytes_max)
        );
        Ok(bytes)
    }
}
