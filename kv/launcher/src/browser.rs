//! Runs a script on pages in headless Chromium.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

/// The page that runs the script, and the functions that the script can use.
const DRIVER: &str = r#"<!DOCTYPE html><meta charset="utf-8"><body><script>
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const open = async (address, { width = 1366, height = 768, scheme = "light" } = {}) => {
  const frame = Object.assign(document.createElement("iframe"), { src: address, width, height });
  frame.style.colorScheme = scheme;
  document.body.replaceChildren(frame);
  await new Promise((resolve) => frame.addEventListener("load", resolve));
  await sleep(100);
  return frame.contentWindow;
};
(async () => { SCRIPT })().catch((error) => `the script failed: ${error.stack}`).then((result) => {
  document.body.replaceChildren(Object.assign(document.createElement("xmp"), { textContent: result }));
});
</script>"#;

/// Runs `script`, the body of an async function, and returns the text that it returns. Returns `None` if Chromium is
/// not installed.
///
/// The script can call `await open(address, { width, height, scheme })`, which loads a file of `folder` and returns its
/// window, and `await sleep(ms)`. Its clock is virtual.
///
/// # Errors
/// The browser fails, or the script does not finish.
pub fn run_in_browser(folder: &Path, script: &str) -> Result<Option<String>> {
    let (driver, profile) = (folder.join("driver.html"), folder.join("profile"));
    std::fs::write(&driver, DRIVER.replace("SCRIPT", script))?;
    let mut browser = Command::new("chromium");
    browser.args(["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"]);
    browser.args(["--disable-component-update", "--allow-file-access-from-files", "--window-size=1600,1200"]);
    browser.args(["--virtual-time-budget=600000", "--dump-dom"]);
    // Chromium does not start as root with its sandbox enabled.
    browser.args(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
    browser.arg(format!("--user-data-dir={}", profile.display())).arg(format!("file://{}", driver.display()));
    let output = match browser.output() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        output => output.context("cannot run chromium")?,
    };
    match String::from_utf8_lossy(&output.stdout).split_once("<xmp>") {
        Some((_, rest)) => Ok(rest.split("</xmp>").next().map(str::to_owned)),
        None => bail!("the script did not finish: {}", String::from_utf8_lossy(&output.stderr)),
    }
}
