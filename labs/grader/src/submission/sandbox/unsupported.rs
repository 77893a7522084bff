//! Replacements for the Linux-only modules on systems that have neither Landlock nor seccomp.

pub mod files {
    use std::path::{Path, PathBuf};

    use anyhow::{Result, bail};

    pub fn is_available(_abi: u8) -> bool {
        false
    }

    pub fn restrict_worker(_abi: u8, _scratch: &Path, _worker: &Path) -> Result<()> {
        bail!("Landlock needs Linux")
    }

    pub fn restrict_compiler(
        _abi: u8,
        _scratch: &Path,
        _tree: &Path,
        _toolchain: &Path,
        _hidden: &[PathBuf],
    ) -> Result<()> {
        bail!("Landlock needs Linux")
    }

    pub fn cargo_secrets(_tree: &Path) -> Vec<PathBuf> {
        Vec::new()
    }

    pub fn shared_paths(_toolchain: &Path) -> Vec<PathBuf> {
        Vec::new()
    }
}

pub mod syscalls {
    use anyhow::{Result, bail};

    use crate::submission::sandbox::Role;

    pub fn is_available() -> bool {
        false
    }

    pub fn restrict(_role: Role) -> Result<()> {
        bail!("seccomp needs Linux")
    }
}
