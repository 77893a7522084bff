//! A bubblewrap container, which has the system's programs and the toolchain, but no build results, downloaded
//! packages or solutions.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use yaml_rust2::{Yaml, YamlLoader};

/// The host's system folders that each container can see. With systemd-resolved, `/etc/resolv.conf` is a link
/// into the last one.
const SYSTEM: [&str; 7] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/run/systemd/resolve"];

/// A container that simulates one machine. Its disk persists between commands.
pub struct Machine {
    pub disk: PathBuf,
    variables: BTreeMap<String, String>,
    pub has_network: bool,
    /// A folder of the host that the machine sees as `/server`.
    pub server: Option<PathBuf>,
}

impl Machine {
    pub fn new(disk: PathBuf) -> Result<Machine> {
        ["desk", "tmp"].iter().try_for_each(|folder| fs::create_dir_all(disk.join(folder)))?;
        let mut variables: BTreeMap<String, String> =
            [("HOME", "/desk"), ("PATH", "/toolchain/bin:/usr/bin:/bin")]
                .map(|(name, value)| (name.into(), value.into()))
                .into();
        // Pass on the environment variables that the host needs to download packages.
        let is_needed = |name: &str| name.starts_with("SSL_CERT") || name.to_lowercase().ends_with("_proxy");
        variables.extend(std::env::vars().filter(|(name, _)| is_needed(name)));
        Ok(Machine { disk, variables, has_network: true, server: None })
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.into(), value.into());
    }

    /// Copies the file or folder `path` from the machine `from` to the path `to` on this machine.
    pub fn take(&self, from: &Machine, path: &str, to: &str) -> Result<()> {
        let to = self.disk.join(to);
        fs::create_dir_all(to.parent().context("the destination of the copy has no parent folder")?)?;
        ensure!(
            Command::new("cp").arg("-a").arg(from.disk.join(path)).arg(to).status()?.success(),
            "no {path}"
        );
        Ok(())
    }

    /// Runs a script in a folder, and returns its exit status and its output.
    pub fn run(&self, folder: &str, script: &str) -> Result<(i32, String)> {
        println!("$ {}", script.trim());
        let toolchain = Command::new("rustc").args(["--print", "sysroot"]).output()?.stdout;
        let mut shell = Command::new("bwrap");
        shell.arg("--bind").arg(&self.disk).args([
            "/",
            "--dev",
            "/dev",
            "--proc",
            "/proc",
            "--die-with-parent",
            "--unshare-pid",
        ]);
        if let Some(folder) = &self.server {
            shell.arg("--bind").arg(folder).arg("/server");
        }
        shell.args(SYSTEM.iter().flat_map(|folder| ["--ro-bind-try", folder, folder]));
        shell.args(["--ro-bind", std::str::from_utf8(&toolchain)?.trim(), "/toolchain", "--chdir", folder]);
        shell.args((!self.has_network).then_some("--unshare-net")).args(["bash", "-ec", script]);
        let output = shell.env_clear().envs(&self.variables).stderr(Stdio::inherit()).output();
        let output = output.context("cannot run `bwrap`: install the packages `bubblewrap` and `zip`")?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Runs `script` in `folder`. Fails unless it exits with `status` and its output contains the text
    /// `expected_text`.
    pub fn expect(&self, folder: &str, script: &str, status: i32, expected_text: &str) -> Result<()> {
        let (actual_status, printed) = self.run(folder, script)?;
        ensure!(
            actual_status == status && printed.contains(expected_text),
            "{printed}\nstatus {actual_status}; wanted {status}, and `{expected_text}`"
        );
        println!("  {}", printed.lines().last().unwrap_or_default());
        Ok(())
    }

    pub fn read(&self, file: &str) -> Result<String> {
        fs::read_to_string(self.disk.join(file)).with_context(|| format!("there is no /{file}"))
    }

    pub fn yaml(&self, file: &str) -> Result<Yaml> {
        YamlLoader::load_from_str(&self.read(file)?)?.into_iter().next().context("it is empty")
    }
}
