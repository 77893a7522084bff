//! The file that receives the standard output and standard error of a test process (worker).
//!
//! It is a file and not a pipe so that the worker can read back what the student's code has printed, and can
//! empty the file before it reaches its limit (see `tests/harness/src/output.rs`).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::{OFlags, fcntl_setfl};

/// The number of bytes that are reported from the end of the file.
const TAIL_BYTES: u64 = 8 << 10;

/// The output of a test process, in a temporary file that has no name.
pub struct CapturedOutput(File);

impl CapturedOutput {
    /// Creates an empty file.
    pub fn new() -> io::Result<CapturedOutput> {
        let file = tempfile::tempfile()?;
        fcntl_setfl(&file, OFlags::APPEND)?;
        Ok(CapturedOutput(file))
    }

    /// Returns a handle of the file, for one output stream of the process.
    pub fn stdio(&self) -> io::Result<File> {
        self.0.try_clone()
    }

    /// Returns the size of the file in bytes.
    pub fn length(&self) -> u64 {
        self.0.metadata().map_or(0, |metadata| metadata.len())
    }

    /// Returns the end of the output, without control characters that a terminal would interpret.
    pub fn sanitized_tail(&self) -> String {
        let mut tail = vec![0; TAIL_BYTES as usize];
        let read = self.0.read_at(&mut tail, self.length().saturating_sub(TAIL_BYTES)).unwrap_or(0);
        String::from_utf8_lossy(&tail[..read]).chars().filter(|c| *c == '\n' || !c.is_control()).collect()
    }
}
