//! Tests that an instructor's correction to the course reaches students through `make publish` and
//! `make update`, and that they lose none of their work. The students' trees include git clones, unpacked
//! archives and folders inside another repository.

use crate::shell::Shell;

const PUBLISH: &str = "staff publish FLAGS=--no-book COURSE=$PLACE/instructor OUT=$PLACE/course";
const RAFT: &str = "raft/src/raft.rs";

#[test]
fn course_update_reaches_every_kind_of_student_tree_without_losing_work() {
    let shell = Shell::new();
    shell.copy_course();
    shell.run(".", "change instructor/course.toml '# upstream = ' \"upstream = '$PLACE/server' #\"", "");
    shell.run(
        ".",
        "staff init-course FLAGS=--no-book COURSE=$PLACE/instructor OUT=$PLACE/course; \
         git init -q --bare server",
        "",
    );
    shell.run("course/students", "git init -qb main; commit; git push -qu ../../server main", "");
    shell.run(
        "course/students",
        "git remote add origin ../../server; git push -qu origin main; add README.md 'Office hours'; commit",
        "",
    );
    // Each entry is a folder, and a script that creates the student's tree in it.
    let copy = |folder: &str| format!("mkdir -p {folder}; git -C server archive main | tar -x -C {folder}");
    let students = [
        ("clone", "git clone -qb main server clone".to_owned()),
        (
            "windows",
            "git clone -qb main -c core.autocrlf=true server windows; sh -n windows/labs/run".to_owned(),
        ),
        ("archive", copy("archive")),
        ("template", format!("{}; cd template; git init -q; commit", copy("template"))),
        ("sha256", format!("{}; cd sha256; git init -q --object-format=sha256; commit", copy("sha256"))),
        (
            "term/labs/tinykv",
            format!("{}; cd term; add essay.md essay; git init -q; commit", copy("term/labs/tinykv")),
        ),
    ];
    for (folder, create) in &students {
        shell.run(".", create, "");
        shell.run(folder, &format!("add {RAFT} '// My work.'; add raft/src/own.rs '// My file.'"), "");
    }
    shell.run(".", &format!("{}; change conflict/{RAFT} '//! ' '//! Mine. '", copy("conflict")), "");
    shell.run("clone", "make -s update", "up to date");

    shell.run(
        "instructor",
        &format!("change {RAFT} '//! ' '//! Corrected. '; rm clippy.toml; add docs/src/new.md new"),
        "",
    );
    shell.run(".", PUBLISH, "pushed to origin/main");
    shell.run(".", PUBLISH, "already has the current release");
    for (folder, _) in &students {
        shell.run(folder, "GIT_DEFAULT_HASH=sha256 make -s update", "is updated");
        let raft = shell.read(&format!("{folder}/{RAFT}"));
        assert!(raft.starts_with("//! Corrected.") && raft.ends_with("\n// My work.\n"), "{folder}");
        shell.run(
            folder,
            "test -f raft/src/own.rs; test -f docs/src/new.md; test ! -f clippy.toml; cat README.md",
            "Office hours",
        );
        shell.run(
            folder,
            "cmp labs/handout.zip $PLACE/course/students/labs/handout.zip; make -s update",
            "up to date",
        );
    }
    assert!(shell.path("term/essay.md").exists());

    let (succeeded, output) = shell.try_run("conflict", "make -s update", &[]);
    assert!(!succeeded && output.contains(&format!("the same lines in:\n{RAFT}\n")), "{output}");
    shell.run("conflict", &format!("git merge --abort; cat {RAFT}"), "//! Mine.");
    let (succeeded, output) = shell.try_run("archive", "make -s update UPSTREAM=nowhere", &[]);
    assert!(!succeeded && output.contains("Cannot fetch the course from nowhere"), "{output}");
}
