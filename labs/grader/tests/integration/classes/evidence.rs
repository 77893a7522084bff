//! A class on git: a later collection, roster or folder erases nothing that an earlier one has proved.

use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, graded};
use crate::classes::root;
use crate::classes::stub::Term;

const TEAMS: &str = "login,team,repository\nann,Red,@red\nbo,Red,@red\ncy,Blue,@blue\ndi,Blue,@blue";
const SWAPPED_TEAMS_ROSTER: &str =
    "login,team,repository\nann,Red,@red\nbo,Blue,@blue\ncy,Red,@red\ndi,Blue,@blue";

#[test]
fn a_change_of_teams_leaves_earlier_parts_unchanged() {
    for rosters in [
        [TEAMS, SWAPPED_TEAMS_ROSTER],
        [
            "login,repository\nann,@red\nbo,@red\ncy,@blue\ndi,@blue",
            "login,repository\nann,@red\nbo,@blue\ncy,@red\ndi,@blue",
        ],
        // Bo and Cy have repositories of their own, which they do not use.
        [
            "login,partner,repository\nann,bo,@red\nbo,,\ncy,,\ndi,cy,@blue",
            "login,partner,repository\nann,cy,@red\nbo,,\ncy,,\ndi,bo,@blue",
        ],
        // Without a login, they have no address.
        [
            "name,team,repository\nAnn,Red,@red\nBo,Red,\nCy,Blue,\nDi,Blue,@blue",
            "name,team,repository\nAnn,Red,@red\nBo,Blue,\nCy,Red,\nDi,Blue,@blue",
        ],
    ] {
        let term = class(&["red", "blue", "bo", "cy"], 0);
        term.put("out/policy.toml", "teams = true\ntime_zone = 'UTC'");
        term.enrol(rosters[0]).push("red", noon(5), 100).push("blue", noon(5), 40).collect(after(6));
        assert_eq!(graded(&term), "100, 100, 40, 40");
        term.enrol(rosters[1]).push("red", noon(19), 90).push("blue", noon(19), 70).collect(after(20));
        term.grade_commits("2ac");
        for roster in [rosters[0], rosters[1]] {
            assert_eq!(graded(term.enrol(roster)), "100 90, 100 70, 40 90, 40 70", "{roster}");
        }
        assert_only_entry(&term, "keep the repositories");
    }
}

#[test]
fn without_deadlines_a_part_keeps_the_teams_of_its_first_grading() {
    let term = class(&["red", "blue"], 0);
    term.put("out/deadlines.csv", "").enrol(TEAMS).push("red", noon(5), 100).collect(after(6));
    term.grade_commits("2aa");
    term.enrol(SWAPPED_TEAMS_ROSTER).collect(after(20));
    term.grade_commits("2ac");
    assert_eq!(graded(&term), "100 100, 100 0, 0 100, 0 0");
}

#[test]
fn team_change_around_a_missed_collection_needs_instructor_review() {
    let term = class(&["red", "blue"], 0);
    term.enrol(TEAMS).push("red", noon(3), 100).push("blue", noon(3), 40).collect(after(3));
    term.enrol(SWAPPED_TEAMS_ROSTER).collect(after(20));
    assert_eq!(graded(&term), "100, ?, ?, 40");
    term.put("out/submissions.csv", "part,submission,student\n2aa,red.git,ann; bo\n2aa,blue.git,cy; di");
    assert_eq!((term.cells(), term.entries()), ("100, 100, 40, 40".into(), vec![]));
}

#[test]
fn wrong_repository_url_no_longer_counts_once_it_is_corrected() {
    let term = class(&["ann", "bo", "cy", "template"], 0);
    ["ann", "bo", "cy"].iter().for_each(|student| _ = term.push(student, noon(4), 60));
    term.push("other", noon(5), 100).enrol("login,repository\nann,@other\nbo,@template\ncy,@typo");
    assert_eq!((term.collect(after(6)), graded(&term)), (3, "100, 0, ?".into()));
    term.enrol("login\nann\nbo\ncy").collect(after(7));
    assert_eq!(graded(&term), "?, 60, 60");
    term.assert_page_contains("the rosters disagree");
    term.put("out/submissions.csv", "part,submission,student\n2aa,ann_2.git,ann");
    assert_eq!(term.cells(), "60, 60, 60");
    assert_only_entry(&term, "on time only by the dates of their commits: ann (ann_2@");
}

#[test]
fn renamed_repository_or_one_for_the_next_part_changes_no_grade() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 80).push("bo", noon(5), 80).collect(after(6));
    std::fs::rename(term.path("server/ann.git"), term.path("server/renamed.git")).unwrap();
    term.push("next", noon(8), 0).enrol("login,repository\nann,@renamed\nbo,@next").collect(after(8));
    assert_eq!(graded(&term), "80, 80");
}

#[test]
fn second_collection_folder_adds_to_the_push_history_of_the_first() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 100).collect(after(6));
    assert_eq!(graded(&term), "100, 0");
    term.branch("ann", "main", "main~").push("ann", noon(10), 100).push("bo", noon(5), 100);
    term.switch_folders().collect(after(10));
    assert_eq!(graded(&term), "100, ?");
    assert_eq!(graded(term.switch_folders()), "100, ?");
}

#[test]
fn the_roster_of_one_section_does_not_affect_the_other() {
    for has_own_folder in [true, false] {
        // Both sections have a team of this name.
        let (header, first_section, second_section) =
            ("login,team,repository", "\nann,Red,@one\nbo,Red,@one", "\ncy,Red,@two\ndi,Red,@two");
        let term = class(&["one", "two"], 0);
        term.enrol(&[header, first_section].concat()).push("one", noon(3), 40).collect(after(3));
        term.grade_commits("2aa");
        let switch = || if has_own_folder { term.switch_folders() } else { &term };
        term.push("one", noon(5), 100).push("two", noon(5), 70);
        switch().enrol(&[header, second_section].concat()).collect(after(6));
        assert_eq!(graded(term.enrol(&[header, first_section, second_section].concat())), "?, ?, 70, 70");
        switch().enrol(&[header, first_section].concat()).collect(after(6) + 60);
        assert_eq!(graded(term.enrol(&[header, first_section, second_section].concat())), "100, 100, 70, 70");
    }
}

/// Unpacks the repositories, the collection and the gradebook of `release`.
fn fixture(release: &str) -> Term {
    let (term, file) = (Term::new(""), format!("labs/grader/tests/golden/git-{release}.tar.gz"));
    let archive = flate2::read::GzDecoder::new(std::fs::File::open(root().join(file)).unwrap());
    tar::Archive::new(archive).unpack(term.path("")).unwrap();
    term
}

/// Completes the addresses of the repositories `names`, which a fixture stores relative to its folder.
fn complete_addresses(term: &Term, names: &[&str]) {
    for name in names {
        let file = format!("repos/{name}.toml");
        term.put(&file, term.read(&file).replace("server/", &term.path("server/").display().to_string()));
    }
}

/// In the fixture, Ann and Bo were on time, Bo on another branch, and Cy was late. Di has pushed a tag, and
/// Ed a pull request. Flo's work is late on the branch `feedback`, and Gus has continued in a solved tree.
#[test]
fn correct_grades_of_release_8501972f_are_kept_and_doubtful_ones_flagged() {
    let term = fixture("8501972f");
    assert_eq!(term.exported_cells(), "100, 100, 90, 24, 24, 90, 90");
    assert_eq!(term.cells(), "100, 100, 90, 24, 24, ?, 90");
    assert_eq!(graded(&term), "100, 100, 90, 24, 24, ?, ?");
    complete_addresses(&term, &["ann", "bo", "cy", "di", "ed", "flo", "gus"]);
    let stored = term.read("out/repositories/project2aa.json");
    term.put(
        "out/repositories/project2aa.json",
        stored.replace("server/", &term.path("server/").display().to_string()),
    );
    assert_eq!((term.collect(after(9)), graded(&term)), (0, "100, 100, 90, ?, ?, ?, ?".into()));
}

/// In the fixture, Bo and Cy have swapped teams after 2aa was graded. Ed was late, Flo has finished on another
/// branch, and Gus has backdated a commit.
#[test]
fn a_collection_and_a_gradebook_of_release_fb1d24d4_keep_their_evidence() {
    let term = fixture("fb1d24d4");
    let before = term.read("out/gradebook.csv");
    for _ in ["version 4", "version 6"] {
        assert_eq!(term.cells(), "100, 100, 40, 40, 80, 40, ?");
        assert_eq!(term.read("out/gradebook.csv"), before);
    }
    // That release has kept only the branches of its last collection, so the time of Flo's work is not proved.
    assert_eq!(graded(&term), "100, 100, 40, 40, 80, ?, ?");
    complete_addresses(&term, &["red", "blue", "ed", "flo", "gus"]);
    assert_eq!(term.enrol(&format!("{SWAPPED_TEAMS_ROSTER}\ned,,\nflo,,\ngus,,")).collect(after(21)), 0);
    assert_eq!(graded(&term), "100, 100, 40, 40, 80, ?, ?");
    assert_eq!(term.read("repos/collection.toml"), "version = 4\n");
}

/// In the fixture, GitHub has recorded the pushes, and the only collection was six hours late. Bo has pushed three hours late.
#[test]
fn a_collection_and_a_gradebook_of_format_4_keep_the_times_of_pushes() {
    let term = fixture("format-4");
    assert_eq!((term.cells(), term.entries()), ("100, 90, 100, 100".into(), vec![]));
    assert_eq!(graded(&term), "100, 90, 100, 100");
}

#[test]
fn a_repository_of_release_fb1d24d4_without_points_waits_for_its_unread_branch() {
    let term = fixture("fb1d24d4");
    for file in std::fs::read_dir(term.path("out")).unwrap().map(|entry| entry.unwrap().path()) {
        if file.file_name().unwrap().to_string_lossy().starts_with("flo@") {
            let result = std::fs::read_to_string(&file).unwrap();
            std::fs::write(&file, result.replace("\"points\":40", "\"points\":0")).unwrap();
        }
    }
    assert_eq!(term.cells(), "100, 100, 40, 40, 80, ?, ?");
    term.assert_page_contains("is not graded yet: run `grade-all` again");
}
