//! Tests the script of the status pages in a browser, with a virtual clock and a stand-in for the server.

use std::process::Command;

use maud::{Html, html};
use runtime::page::document;

use crate::support::assert_contains;

/// Selects the heading and focuses a link. Then lets the server report a failure, and later an error page.
const USER: &str = r#"
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const seen = [];
const look = (when) => seen.push(`${when}: ${document.querySelector("h2").textContent}, selected ${getSelection()}, ` +
  `focus on ${document.activeElement.textContent}, title ${document.title}`);
window.fetch = async () => ({ text: async () => served });
addEventListener("load", async () => {
  document.querySelector("a").focus();
  getSelection().selectAllChildren(document.querySelector("h1"));
  await sleep(3000);
  look("after a failure");
  served = "<h1>Bad Gateway</h1>";
  await sleep(3000);
  look("behind a proxy");
  document.documentElement.dataset.seen = seen.join("; ");
});
"#;

#[test]
fn a_page_is_current_or_says_that_it_is_not_and_keeps_selection_and_focus() {
    let page = |state: &str, stores: &[&str]| {
        let links = html! { @for store in stores { a href={"/" (store)} { (store) } } };
        document(state, html! { h1 { "cluster" } h2 { (state) } (links) })
    };
    let served =
        serde_json::to_string(&page("degraded", &["store1", "store2"])).unwrap().replace("</", "<\\/");
    let user = html! { script { "let served = " (Html::from_already_escaped(served)) ";" (Html::from_already_escaped_const(USER)) } }.into_string();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("page.html");
    std::fs::write(&file, page("healthy", &["store2"]).replacen("</head>", &format!("{user}</head>"), 1))
        .unwrap();

    let mut browser = Command::new("chromium");
    browser.args([
        "--headless",
        "--disable-gpu",
        "--disable-background-networking",
        "--disable-component-update",
    ]);
    browser.args(["--no-first-run", "--virtual-time-budget=7000", "--dump-dom"]);
    browser.args(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
    browser.arg(format!("--user-data-dir={}", dir.path().join("profile").display()));
    let Ok(output) = browser.arg(format!("file://{}", file.display())).output() else {
        return launcher::skip("chromium is not installed");
    };
    assert_contains(
        &String::from_utf8_lossy(&output.stdout),
        &[
            "after a failure: degraded, selected cluster, focus on store2, title degraded",
            "behind a proxy: degraded, selected cluster, focus on store2, title Out of date",
        ],
    );
}
