//! Standard output, whose reader may exit early, as `head` and `grep -q` do.

use std::io::{self, ErrorKind, Write};

pub(super) struct Output {
    /// Whether the text is discarded once the reader has closed the pipe. Otherwise the write fails.
    pub ignores_closed_pipe: bool,
}

impl Output {
    fn check(&self, result: io::Result<()>) -> io::Result<()> {
        match result {
            Err(error) if self.ignores_closed_pipe && error.kind() == ErrorKind::BrokenPipe => Ok(()),
            result => result,
        }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.check(io::stdout().write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.check(io::stdout().flush())
    }
}
