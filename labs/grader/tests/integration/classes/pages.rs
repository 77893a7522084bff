//! The class page and the feedback agree with the gradebook, and lead to each other.

use crate::classes::changes::term;
use crate::classes::stub::{Term, handin};

#[test]
fn the_figures_are_those_of_the_gradebook() {
    let term = term("login\nann\nbob\ncy\ndi", 0);
    for (student, day, percent) in [("ann", 4, 90), ("ann", 5, 0), ("bob", 6, 54), ("cy", 8, 100)] {
        let folder = day.to_string();
        term.put(&format!("{folder}/Lab_{student}_attempt_2025-10-0{day}-12-00-00_a.zip"), handin(percent));
        term.record("2aa", &folder);
    }
    assert_eq!(term.date("2aa", "8", "2025-10-09 12:00").cells(), "0, 54, 80, 0");
    for text in ["<strong>27 %</strong> median", "<strong>3</strong> submissions", "that do not count (1)"] {
        term.assert_page_contains(text);
    }
}

#[test]
fn namesakes_get_feedback_and_entries_with_their_ids() {
    let term = Term::new("name,id,login\n\"Lin, Ethan\",71,el1\nAnn Ames,72,ann\n\"Lin, Ethan\",73,el2");
    term.put("all/el1.zip", handin(100)).put("all/ann.zip", handin(50)).grade("2aa", "all");
    for id in ["71", "73"] {
        let page = format!("feedback/project2aa/Lin__Ethan__{id}.html");
        assert!(
            term.read(&format!("out/{page}")).contains(&format!("<h1>project2aa: Lin, Ethan, {id}</h1>"))
        );
        term.assert_page_contains(&format!("href=\"./{page}\""));
    }
    term.assert_page_contains("href=\"./feedback/project2aa/Ann_Ames.html\">Ann Ames<");
    term.assert_page_contains("<dt><a href=\"#student-2\">Lin, Ethan</a> 73</dt>");
    term.assert_page_contains("id=\"student-2\"");
}

#[test]
fn feedback_starts_with_the_failures_and_says_if_the_result_is_not_a_grade() {
    let term = Term::new("login\nann");
    term.put("all/ann.zip", handin(100)).put("all/x.zip", handin(100)).grade("2aa", "all");
    let mut result: serde_json::Value =
        serde_json::from_str(include_str!("../../golden/result.json")).unwrap();
    result["sandbox"] = "seccomp".into();
    term.put("out/ann.zip.json", result.to_string()).cells();
    let page = term.read("out/feedback/project2aa/ann.html");
    let order = ["the sandbox lacked Landlock", "promised", "not implemented yet", "<h2>Passed"];
    assert!(order.map(|text| page.find(text).expect(text)).is_sorted(), "{page}");
    term.assert_page_contains("the sandbox lacked Landlock");
}

/// Returns a graded class of a team with full points, a student with the result of `golden/result.json`, and one who is excused.
fn class_with_a_team() -> Term {
    let term = Term::new("login,team\nann,Red\nbo,Red\ncy,\ndi,");
    term.put("out/policy.toml", "teams = true\ntime_zone = 'UTC'");
    term.put("all/ann.zip", handin(100)).put("all/cy.zip", handin(100)).grade("2aa", "all");
    let mut result: serde_json::Value =
        serde_json::from_str(include_str!("../../golden/result.json")).unwrap();
    let tests = result["tests"].as_array_mut().unwrap();
    tests[1]["failure"]["findings"][0]["seen"] = "The vote of term 3 went to 2.".into();
    let unwritten = tests.iter().find(|test| !test["missing"].is_null()).unwrap().clone();
    tests.extend(vec![unwritten; 2]);
    term.put("out/cy.zip.json", result.to_string());
    term.put("out/overrides.csv", "student,part,points,reason\ndi,2aa,excused,ill").cells();
    term
}

/// Checks that `script` returns the `expected` values in a browser, beside the pages of [`class_with_a_team`].
#[track_caller]
fn check_in_browser(script: &str, expected: &str) {
    let term = class_with_a_team();
    match launcher::run_in_browser(&term.path("out"), script).unwrap() {
        Some(seen) => assert_eq!(seen, expected),
        None => launcher::skip("chromium is not installed"),
    }
}

#[test]
fn a_teams_submission_links_to_no_members_feedback() {
    let script = "const page = await open('index.html');
        return [...page.document.querySelectorAll('.heat tbody th a')].map((link) => link.getAttribute('href')).sort();";
    check_in_browser(script, "./ann.zip.json,./feedback/project2aa/cy.html");
}

#[test]
fn a_cause_that_was_seen_once_keeps_its_numbers() {
    let script = "const page = await open('index.html');
        return [...page.document.querySelectorAll('.cause dd')].map((text) => text.textContent).filter((text) => text.includes('vote of'));";
    check_in_browser(script, "The vote of term 3 went to 2.");
}

#[test]
fn each_figure_of_the_class_page_has_its_unit() {
    let script = "const page = await open('index.html');
        return ['.tiles .good', '.points li:last-child .from', '.heat .passed th']
            .map((selector) => page.document.querySelector(selector).textContent);";
    check_in_browser(script, "2 submissions with full points,100%,% that passed");
}

#[test]
fn feedback_is_readable_in_the_dark_and_says_each_thing_once() {
    let script = "let page = await open('feedback/project2aa/cy.html', { scheme: 'dark' });
        const seen = [page.getComputedStyle(page.document.body).color];
        seen.push(page.document.body.innerText.split('not implemented').length - 1);
        page = await open('feedback/project2aa/di.html');
        return [...seen, page.document.querySelector('td:last-child').textContent];";
    check_in_browser(script, "rgb(255, 255, 255),1,excused");
}
