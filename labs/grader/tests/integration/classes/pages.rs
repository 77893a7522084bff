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
