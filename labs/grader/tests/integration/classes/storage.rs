//! The grader neither takes a file that it cannot reach for absent, nor deletes or overwrites other people's
//! files.

use std::os::unix::fs::symlink;

use grader::class;
use grader::sources::collection::Collection;
use grader::sources::download::Download;

use crate::classes::git::{after, noon};
use crate::classes::repositories::{class, graded};
use crate::classes::stub::Term;

#[test]
fn a_file_that_cannot_be_reached_is_an_error_and_nothing_is_lost() {
    let term = class(&["ann"], 0);
    term.put("out/overrides.csv", "").push("ann", noon(8), 100).collect(after(8));
    term.grade_commits("2aa");
    term.grade_commits("2ac");
    let (gradebook, moved_path) = ((term.cells(), term.read("out/gradebook.csv")), term.path("away"));
    let files = "class.toml grades.csv policy.toml deadlines.csv overrides.csv repositories project2ac \
                 repositories/project2aa.json";
    for name in files.split(' ').map(|name| format!("out/{name}")).chain(["repos/collection.toml".to_owned()])
    {
        let file = term.path(&name);
        std::fs::rename(&file, &moved_path).unwrap();
        // The first link leads to a volume that is not mounted, and the second makes each access fail.
        for target in [&term.path("unmounted"), &file] {
            symlink(target, &file).unwrap();
            let result = Collection::open(&term.path("repos")).and_then(|_| term.rewrite());
            let error = format!("{:#}", result.err().expect(&name));
            assert!(
                error.contains(&name) && term.read("out/gradebook.csv") == gradebook.1,
                "{name}: {error}"
            );
            std::fs::remove_file(&file).unwrap();
        }
        std::fs::rename(&moved_path, &file).unwrap();
    }
    assert_eq!((term.cells(), term.read("out/gradebook.csv")), gradebook);
}

#[test]
fn only_the_graders_own_feedback_is_deleted() {
    let term = class(&["ann", "bo"], 0);
    term.enrol("name,login\nA & B,ann\nA & B,bo").collect(after(6));
    assert_eq!(graded(&term), "0, 0");
    let folder = "out/feedback/project2aa";
    let page = term.read(&format!("{folder}/A___B__bo.html"));
    let others = ["A___B-comments.html", "notes.html", "returned.zip"];
    others.iter().for_each(|name| _ = term.put(&format!("{folder}/{name}"), &page));
    assert_eq!(term.put("out/extensions.csv", "student,part,days\nann,2aa,9\nbo,2aa,9").cells(), "?, ?");
    let mut remaining_files =
        Vec::from_iter(std::fs::read_dir(term.path(folder)).unwrap().map(|entry| entry.unwrap().file_name()));
    remaining_files.sort();
    assert_eq!(remaining_files, others);
}

#[test]
fn a_new_output_folder_keeps_a_file_with_the_name_of_an_export() {
    let term = Term::new("");
    term.put("out/canvas.csv", "mine");
    let run =
        class::record_run(&term.path("out"), "project2aa", &Download::default(), None, |_, _, _| Ok(true));
    assert!(run.err().unwrap().to_string().contains("would overwrite"));
    assert_eq!(term.read("out/canvas.csv"), "mine");
}

#[test]
fn changing_the_git_hash_function_deletes_no_files() {
    let term = Term::new("login\nann");
    std::fs::create_dir(term.path("server")).unwrap();
    term.git("ann", &["init", "-q", "--bare", "--object-format=sha256", "-b", "main"], "");
    term.collect(noon(1));
    assert_eq!(term.put("repos/ann.git/notes.txt", "mine").push("ann", noon(5), 100).collect(noon(6)), 0);
    assert_eq!(term.read("repos/ann.git/notes.txt"), "mine");
}
