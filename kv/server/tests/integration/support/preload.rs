//! Gives a process a faulty disk or network from outside, with a preloaded library.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The control of all processes that were started with [`Preload::variables`].
pub struct Preload {
    dir: PathBuf,
}

impl Preload {
    /// Compiles the library for disk faults into the new directory `dir`. The error is a reason to skip the
    /// test.
    pub fn disk(dir: &Path) -> Result<Preload, String> {
        Preload::compile(dir, include_str!("faulty_disk.c"))
    }

    /// Like [`Preload::disk`], for network faults.
    pub fn network(dir: &Path) -> Result<Preload, String> {
        Preload::compile(dir, include_str!("faulty_network.c"))
    }

    /// Like [`Preload::disk`], for the library with the C code `source`.
    pub fn compile(dir: &Path, source: &str) -> Result<Preload, String> {
        if !cfg!(all(target_os = "linux", target_env = "gnu")) {
            return Err("this fault needs LD_PRELOAD, and so Linux with glibc".to_owned());
        }
        fs::create_dir_all(dir.join("control")).unwrap();
        fs::write(dir.join("faults.c"), source).unwrap();
        let arguments = ["-shared", "-fPIC", "-o", "faults.so", "faults.c", "-ldl"];
        let compiled = Command::new("cc").args(arguments).current_dir(dir).output();
        let compiled = compiled.map_err(|error| format!("cannot run the C compiler cc: {error}"))?;
        assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
        Ok(Preload { dir: dir.to_owned() })
    }

    /// Returns the assignments to put before a shell command, so that the program gets the faults.
    pub fn variables(&self) -> String {
        format!("LD_PRELOAD='{0}/faults.so' CONTROL='{0}/control'", self.dir.display())
    }

    /// Makes every fsync take `delay` longer.
    pub fn slow_down(&self, delay: Duration) {
        self.set("delay", delay.as_millis() as u64);
    }

    /// Makes every fsync wait for [`Preload::repair`].
    pub fn hang(&self) {
        self.slow_down(Duration::from_secs(86_400));
    }

    /// Limits the rate at which fsyncs persist data.
    pub fn throttle(&self, bytes_per_second: u64) {
        self.set("rate", bytes_per_second);
    }

    /// Drops all that the process sends on its connections to `address`.
    pub fn cut(&self, address: &str) {
        self.set(address.rsplit(':').next().unwrap(), 0);
    }

    /// Ends all faults, including the delays in progress.
    pub fn repair(&self) {
        fs::read_dir(self.dir.join("control"))
            .unwrap()
            .for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    }

    /// Returns whether any fsync has been delayed.
    pub fn has_delayed(&self) -> bool {
        self.dir.join("control/delayed").exists()
    }

    fn set(&self, name: &str, value: u64) {
        fs::write(self.dir.join("control").join(name), value.to_string()).unwrap();
    }
}
