//! Hangs or slows the disk of a process from outside, with a preloaded library that delays its fsyncs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The control of the fsyncs of all processes that were started with [`FaultyDisk::variables`].
pub struct FaultyDisk {
    dir: PathBuf,
}

impl FaultyDisk {
    /// Compiles the library into the new directory `dir`. The error is a reason to skip the test.
    pub fn new(dir: &Path) -> Result<FaultyDisk, String> {
        if !cfg!(all(target_os = "linux", target_env = "gnu")) {
            return Err("delaying fsync needs LD_PRELOAD, and so Linux with glibc".to_owned());
        }
        fs::create_dir(dir).unwrap();
        fs::write(dir.join("disk.c"), include_str!("faulty_disk.c")).unwrap();
        let arguments = ["-shared", "-fPIC", "-o", "disk.so", "disk.c", "-ldl"];
        let compiled = Command::new("cc").args(arguments).current_dir(dir).output();
        let compiled = compiled.map_err(|error| format!("cannot run the C compiler cc: {error}"))?;
        assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
        Ok(FaultyDisk { dir: dir.to_owned() })
    }

    /// Returns the assignments to put before a shell command, so that the program uses this disk.
    pub fn variables(&self) -> String {
        format!("LD_PRELOAD='{0}/disk.so' FAULTY_DISK='{0}'", self.dir.display())
    }

    /// Makes every fsync take `delay` longer.
    pub fn slow_down(&self, delay: Duration) {
        fs::write(self.dir.join("delay"), delay.as_millis().to_string()).unwrap();
    }

    /// Makes every fsync wait for [`FaultyDisk::repair`].
    pub fn hang(&self) {
        self.slow_down(Duration::from_secs(86_400));
    }

    /// Ends the delays, including those in progress.
    pub fn repair(&self) {
        fs::remove_file(self.dir.join("delay")).unwrap();
    }

    /// Returns whether any fsync has been delayed.
    pub fn has_delayed(&self) -> bool {
        self.dir.join("delayed").exists()
    }
}
