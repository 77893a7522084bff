//! Opens the built book in a browser with the width of a phone, and checks that nothing overflows on the
//! right, and that no figure is cut off.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Width of a phone's screen, in CSS pixels.
const WIDTH: u32 = 390;
/// Names under which a browser may be installed.
const BROWSERS: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];
/// The time in milliseconds that the headless browser gives a page's script (its virtual time budget). This
/// clock pauses while a page loads.
const BUDGET_MS: u32 = 100_000;

/// Checks in a headless browser that the book's `pages` fit a phone's screen. `out` is the folder of the
/// built book. Returns one message for each HTML element that is too wide, or `None` if no browser is
/// installed.
pub fn check_phone_layout(out: &Path, pages: &[String]) -> Result<Option<Vec<String>>> {
    let Some(browser) = BROWSERS.into_iter().find(|name| is_installed(name)) else { return Ok(None) };
    let names: Vec<String> = pages.iter().map(|page| format!("{page:?}")).collect();
    let script = include_str!("phone.html")
        .replace("{width}", &WIDTH.to_string())
        .replace("{pages}", &format!("[{}]", names.join(",")));
    let page = out.join("phone.html");
    fs::write(&page, script)?;
    let dom = render_in_browser(browser, &page);
    fs::remove_file(&page)?;
    let dom = dom?;
    let measurements: Vec<(&str, &str)> = dom.lines().filter_map(|line| line.split_once('\t')).collect();
    ensure!(
        measurements.len() == pages.len(),
        "the browser {browser} measured the width of only {} of the book's {} pages",
        measurements.len(),
        pages.len()
    );
    let too_wide = measurements.iter().filter(|(_, measurement)| *measurement != "fits");
    Ok(Some(
        too_wide
            .map(|(page, measurement)| {
                format!("target/book/{page} is wider than a phone screen: {measurement}")
            })
            .collect(),
    ))
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Opens `page` in the headless `browser`, lets its script run, and returns the resulting HTML.
fn render_in_browser(browser: &str, page: &Path) -> Result<String> {
    let profile = tempfile::tempdir()?;
    let mut command = Command::new(browser);
    command.args(["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"]);
    command.args([
        "--disable-component-update",
        "--disable-sync",
        "--allow-file-access-from-files",
        "--dump-dom",
    ]);
    command.arg(format!("--virtual-time-budget={BUDGET_MS}"));
    command.arg(format!("--user-data-dir={}", profile.path().display()));
    // Chromium does not start as root with its sandbox enabled. It only opens the book's own pages here.
    if rustix::process::geteuid().is_root() {
        command.arg("--no-sandbox");
    }
    let output = command
        .arg(format!("file://{}", page.display()))
        .output()
        .with_context(|| format!("cannot run {browser}"))?;
    ensure!(output.status.success(), "the browser {browser} failed with {}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
