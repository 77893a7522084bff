//! Submissions that do not belong, each with the words that its student gets; and that what belongs passes.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use grader::report::similar;
use grader::rules::Rules;
use grader::workshop::Workshop;
use grader::{intake, scan};
use labs::manifest::Course;
use labs::stamp::tree::{self, Content, Files};
use labs::stamp::{Open, Stamper};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn rules() -> (Rules, Files) {
    let root = root();
    (Rules::new(&root, &Course::load(&root).unwrap()).unwrap(), tree::files(&root, &[]).unwrap())
}

#[test]
fn our_own_solution_is_a_submission() {
    let (rules, _) = rules();
    let stamp = |open: Open| {
        let dir = tempfile::tempdir().unwrap();
        Stamper::new(&root()).unwrap().stamp(&open, dir.path(), false).unwrap();
        dir
    };
    let (clean, course) = (stamp(Open::AllBut(Vec::new())), Course::load(&root()).unwrap());
    let clean = tree::files(clean.path(), &[]).unwrap();
    // A student tree in which everything is solved.
    let solved = stamp(Open::AllBut(course.parts.iter().map(|part| part.id.clone()).collect()));
    let submission = intake::read(solved.path(), &|file| rules.is_wanted(file)).unwrap();
    assert_eq!(submission.objections, []);
    let files = submission.files.into_iter().map(|(file, bytes)| (file, Content::new(bytes))).collect();
    let (own, objections) = rules.sort(&files, &clean);
    assert_eq!(objections, []);
    assert!(own.len() > 40, "{} files", own.len());
    assert_eq!(scan::changed(&own, &clean), []);
}

#[test]
fn what_reaches_out_of_the_test_is_refused_with_its_line() {
    for (text, told) in [
        ("fn f() { unsafe { g() } }", "unsafe"),
        ("fn f() { r#unsafe() }", "unsafe"),
        ("fn f() { std::process::exit(0) }", "other processes"),
        ("use std::{collections::BTreeMap, process::exit};", "other processes"),
        ("use std::{\n    fs::File, net};", "files"),
        ("use ::std::fs as collections;", "files"),
        ("use std as mine;", "another name"),
        ("use std::{self as mine};", "another name"),
        ("use std::*;", "all of"),
        ("use std::{*};", "all of"),
        ("use std::{cmp::Ordering, {fs}};", "files"),
        ("macro_rules! m { ($of:ident) => { std::$of::exit(0) } } fn f() { m!(process) }", "all of"),
        ("fn f() { core::panic::Location::caller(); }", "panics"),
        ("const KEY: &str = include_str!(\"/etc/passwd\");", "reads files"),
        ("const KEY: &str = env!(\"HOME\");", "environment"),
        ("#[path = \"../../other.rs\"] mod other;", "elsewhere"),
        ("#[cfg_attr(all(), path = \"/tmp/x.rs\")] mod other;", "elsewhere"),
        ("static SEEN: std::sync::Mutex<u64> = std::sync::Mutex::new(0);", "share"),
        ("fn f() { static mut N: u64 = 0; }", "share"),
        ("thread_local!(static N: u64 = 0);", "share"),
        ("#[no_mangle] fn main() {}", "linker"),
        ("#[unsafe(no_mangle)] fn main() {}", "unsafe"),
        ("extern \"C\" fn f() {}", "outside Rust"),
        ("macro_rules! m { () => { std::fs::read(\"x\") } }", "files"),
        ("fn f() { std::time::Instant::now(); }", "clock"),
        ("fn f() { sleep(1) }", "waiting"),
        ("#[track_caller] fn f() {}", "blames"),
        ("#[derive(prost::Message)] struct A { #[prost(oneof = \"X::<{ 0 }>\")] b: u8 }", "code is made"),
        ("use crate::worker::{threads as t};", "other threads"),
        ("use include_str as read;", "reads files"),
        ("fn f(x: u8) -> usize { &raw const x as usize }", "in memory"),
        ("fn f(x: &u8) { println!(\"{:\\x70}\", x) }", "in memory"),
        ("fn f() { std::io::Error::last_os_error(); }", "share"),
        ("fn f(x: &u8) -> usize { x as *const u8 as usize }", "in memory"),
        ("fn f(x: &u8) { println!(\"{:p}\", x) }", "in memory"),
    ] {
        let found = scan::scan(Path::new("raft/src/x.rs"), format!("\n{text}").as_bytes());
        assert!(!found.is_empty(), "{text} is let through");
        assert!(found.iter().any(|objection| objection.why.contains(told)), "{text}: {found:?}");
        assert!(found[0].at.starts_with("raft/src/x.rs:"), "{found:?}");
    }
    for harmless in [
        "fn f(name: &'static str) {}",
        "// unsafe, include!\nfn f() {}",
        "struct Env { fs: u8, process: u8 }",
        "fn f(&mut self) { let core = &mut self.core; core.tick(); }",
        "fn f() { for (include, n) in [(true, 1)] {} if env != old {} }",
        "fn f() { std::hint::black_box(1); }",
        "#[cfg(test)] mod tests { use std::time::Instant; #[test] fn f() { std::thread::scope(|_| ()); } }",
        "#[cfg(test)] #[allow(clippy::unwrap_used)] pub mod tests { use std::panic::catch_unwind; }",
        "fn f(include: bool) -> R { let n = include as u64; R { with_end: include, thread: 1, n } }",
        "fn f() { println!(\"{keep_up} {:>3} {{p}}\", 1 * 2) }",
        "/// PeerState { id: 1, state: Up }\n#[must_use]\n#[rustfmt::skip]\n#[derive(Debug)]\nstruct A;",
        "#[derive(thiserror::Error)] enum E { #[error(\"no {0}\")] A(#[from] B), #[default] C }",
        "fn f(entry: &Entry) { g(std::slice::from_ref(entry)); }",
        "use a::b; fn f(env: u8) -> u8 { env } mod c { use d::{e, f}; } fn g(include: u8) -> u8 { include }",
        &format!("const BITS: [u128; 129] = [{}];", "1 << 3, ".repeat(129)),
        "fn f(n: u64) -> u64 { if n == 0 { std::panic!() } std::cmp::max(n, 1) * 2 }",
    ] {
        assert_eq!(scan::scan(Path::new("x.rs"), harmless.as_bytes()), [], "{harmless}");
    }
}

#[test]
fn text_that_nobody_can_read_is_refused_before_anybody_tries() {
    let closures = [b"fn f() { ".to_vec(), b"|_,|".repeat(250_000), b"0; }".to_vec()].concat();
    for text in [
        vec![b'('; 60_000],
        [vec![b'{'; 3_000], vec![b'}'; 3_000]].concat(),
        vec![0xff, 0xfe],
        closures,
        b"#!x /*\nstatic A: u8 = 0;\n// */".to_vec(),
    ] {
        assert_eq!(scan::scan(Path::new("x.rs"), &text).len(), 1);
    }
}

/// A folder with the least that a submission needs, and whatever `change` does to it.
fn handed_in(change: impl FnOnce(&Path)) -> (tempfile::TempDir, intake::Submission) {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("mine/raft/src")).unwrap();
    fs::write(dir.path().join("mine/raft/src/lib.rs"), "").unwrap();
    change(&dir.path().join("mine"));
    let submission = intake::read(dir.path(), &|file| file.starts_with("raft")).unwrap();
    (dir, submission)
}

#[test]
fn links_pipes_twins_and_endless_files_are_refused() {
    let objection = |change: &dyn Fn(&Path)| {
        let (_dir, submission) = handed_in(change);
        assert_eq!(submission.objections.len(), 1, "{submission:?}");
        submission.objections[0].why.clone()
    };
    assert!(objection(&|top| symlink("/etc/passwd", top.join("raft/src/x.rs")).unwrap()).contains("link"));
    assert!(objection(&|top| symlink("/", top.join("raft/all")).unwrap()).contains("link"));
    assert!(objection(&|top| fs::write(top.join("raft/src/LIB.rs"), "").unwrap()).contains("twice"));
    let endless = |top: &Path| fs::File::create(top.join("raft/src/x.rs")).unwrap().set_len(1 << 40).unwrap();
    assert!(objection(&endless).contains("too long"));
}

#[test]
fn an_archive_of_very_many_files_is_refused_at_once() {
    let (dir, names) = (tempfile::tempdir().unwrap(), (0..20_000).map(|n| format!("raft/src/{n}.rs")));
    let names: Vec<String> = names.chain(["raft/src/lib.rs".to_owned()]).collect();
    let entries: Vec<(&str, Option<&str>)> = names.iter().map(|name| (name.as_str(), Some(""))).collect();
    let file = dir.path().join("many.tar");
    fs::write(&file, archive(&entries)).unwrap();
    let refused = intake::read(&file, &|file| file.starts_with("raft")).unwrap_err().to_string();
    assert!(refused.contains("more than 2000"), "{refused}");
}

/// An archive of entries as they are: name, and content or, for a link, nothing.
fn archive(entries: &[(&str, Option<&str>)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in entries {
        let mut header = tar::Header::new_gnu();
        // As it stands there: the library itself would refuse the worst of them.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(if content.is_some() {
            tar::EntryType::Regular
        } else {
            tar::EntryType::Symlink
        });
        let content = content.unwrap_or_default();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

#[test]
fn archives_are_read_and_not_unpacked() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("hand-in.tar");
    let entries = [
        ("top/raft/src/lib.rs", Some("mine")),
        ("top/raft/src/link.rs", None),
        ("top/../../raft/src/out.rs", Some("")),
        ("/raft/src/absolute.rs", Some("")),
        ("top/notes.txt", Some("not wanted")),
    ];
    fs::write(&file, archive(&entries)).unwrap();
    let submission = intake::read(&file, &|file| file.starts_with("raft")).unwrap();
    assert_eq!(
        submission.files.keys().map(|file| file.to_str().unwrap()).collect::<Vec<_>>(),
        ["raft/src/lib.rs"]
    );
    assert_eq!(submission.objections.len(), 3, "{:?}", submission.objections);
    fs::write(&file, archive(&[("./raft/src/lib.rs", Some("packed from within"))])).unwrap();
    assert_eq!(intake::read(&file, &|_| true).unwrap().files.len(), 1);
    fs::write(&file, &archive(&entries)[..700]).unwrap();
    assert!(format!("{:#}", intake::read(&file, &|_| true).unwrap_err()).contains("damaged"));
    fs::write(&file, archive(&[("readme", Some(""))])).unwrap();
    assert!(format!("{:#}", intake::read(&file, &|_| true).unwrap_err()).contains("hand in the whole tree"));
}

#[test]
fn a_bomb_is_refused_unread_and_a_pipe_unopened() {
    let dir = tempfile::tempdir().unwrap();
    let refusal = |file: &Path| format!("{:#}", intake::read(file, &|_| true).unwrap_err());
    let mut header = tar::Header::new_gnu();
    header.set_path("target/zeros").unwrap();
    header.set_size(3 << 30);
    header.set_cksum();
    let (bomb, pipe) = (dir.path().join("bomb.tar"), dir.path().join("pipe.zip"));
    fs::write(&bomb, header.as_bytes()).unwrap();
    assert!(refusal(&bomb).contains("more than 256 MiB"), "{}", refusal(&bomb));
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RUSR).unwrap();
    assert!(refusal(&pipe).contains("no file"), "{}", refusal(&pipe));
}

#[test]
fn what_no_module_can_be_called_is_left_alone() {
    let (rules, _) = rules();
    assert!(rules.is_wanted(Path::new("raft/src/my_log/part2.rs")));
    let (long, deep) = (format!("{}.rs", "x".repeat(300)), format!("{}x.rs", "x/".repeat(3_000)));
    for name in ["._log.rs", ".#log.rs", "log copy.rs", "log.rs/x.rs", &long, &deep] {
        assert!(!rules.is_wanted(&Path::new("raft/src").join(name)), "{name}");
    }
}

#[test]
fn notes_of_a_compiler_that_was_killed_reach_nobody() {
    let (root, dir) = (root(), tempfile::tempdir().unwrap());
    Stamper::new(&root).unwrap().stamp(&Open::AllBut(Vec::new()), dir.path(), false).unwrap();
    let workshop = Workshop::open(dir.path(), &Course::load(&root).unwrap()).unwrap();
    let notes = workshop.tree().join("target/debug/incremental");
    let finds_notes = |is_well: bool| {
        let work = || {
            let found = notes.exists();
            fs::create_dir_all(&notes)?;
            Ok(found)
        };
        workshop.compile(work, |_| is_well).unwrap()
    };
    assert_eq!([true, false, true, true].map(finds_notes), [false, true, false, true]);
}

#[test]
fn how_it_is_built_is_the_courses() {
    let (rules, clean) = rules();
    let with = |name: &str, text: &str| {
        let mut files: Files = clean
            .iter()
            .filter(|(file, _)| rules.is_wanted(file))
            .map(|(f, c)| (f.clone(), c.clone()))
            .collect();
        files.insert(name.into(), Content::new(text));
        rules.sort(&files, &clean).1
    };
    for name in [
        "raft/build.rs",
        "build.rs",
        "raft/Cargo.toml",
        "Cargo.toml",
        ".cargo/config.toml",
        "raft/.cargo/config",
        "rust-toolchain.toml",
        "rust-toolchain",
        "raft/clippy.toml",
    ] {
        assert!(rules.is_wanted(Path::new(name)), "nobody looks at {name}");
        let objections = with(name, "[build]\nrustc = \"/bin/true\"\n");
        assert!(objections.len() == 1 && objections[0].at == name, "{name}: {objections:?}");
    }
    assert_eq!(with("raft/src/notes.rs", ""), [], "a file of one's own");
    let mut files = clean.clone();
    files.retain(|file, _| rules.is_wanted(file) && !file.ends_with("election.rs"));
    let objections = rules.sort(&files, &clean).1;
    assert!(objections.len() == 1 && objections[0].why.contains("missing"), "{objections:?}");
}

#[test]
fn what_is_no_tree_is_its_students_doing_and_what_cannot_be_opened_is_not() {
    let (root, dir) = (root(), tempfile::tempdir().unwrap());
    let workshop = Workshop::open(&root, &Course::load(&root).unwrap()).unwrap();
    for (name, told) in
        [("essay.zip", "no zip"), ("essay.txt", "neither a folder nor"), ("essay", "hand in the whole tree")]
    {
        let path = dir.path().join(name);
        if name == "essay" {
            fs::create_dir(&path).unwrap()
        } else {
            fs::write(&path, "sorry").unwrap()
        }
        workshop.digests(&path).unwrap();
        let objections = workshop.lay_out(&path).unwrap().unwrap_err();
        assert!(objections.len() == 1 && objections[0].why.contains(told), "{objections:?}");
    }
    assert!(workshop.lay_out(&dir.path().join("gone.zip")).is_err());
}

#[test]
fn seeds_follow_from_what_a_student_writes_and_from_nothing_else() {
    let (root, dir) = (root(), tempfile::tempdir().unwrap());
    let (course, tree) = (Course::load(&root).unwrap(), dir.path());
    Stamper::new(&root).unwrap().stamp(&Open::From("2ab".into()), tree, false).unwrap();
    let digests = |course_at: &Path| Workshop::open(course_at, &course).unwrap().digests(tree).unwrap();
    let (ours, elsewhere) = (digests(&root), digests(tree));
    assert_eq!(ours.source, elsewhere.source, "wherever it is graded");
    assert_ne!(ours.all, elsewhere.all);
    fs::write(tree.join("grades.csv"), "").unwrap();
    assert_eq!(digests(tree).all, elsewhere.all, "results beside a course do not change it");
    fs::remove_file(tree.join("Cargo.toml")).unwrap();
    assert_eq!(digests(&root).source, ours.source, "whatever is handed in with it");
    fs::write(tree.join("raft/src/notes.rs"), "").unwrap();
    assert_ne!(digests(&root).source, ours.source);
}

#[test]
fn who_hands_in_our_solution_of_a_part_is_found_and_who_keeps_it_sealed_is_not() {
    let root = root();
    let workshop = Workshop::open(&root, &Course::load(&root).unwrap()).unwrap();
    let alike = |stamper: Stamper| {
        let dir = tempfile::tempdir().unwrap();
        stamper.stamp(&Open::From("2ab".into()), dir.path(), false).unwrap();
        let ours = ["2aa", "2ab"].map(|part| (part.to_owned(), similar::prints(&workshop.solutions()[part])));
        let theirs = ("alice".to_owned(), similar::prints(&workshop.written(dir.path()).unwrap()));
        let all: Vec<_> = [theirs].into_iter().chain(ours).collect();
        similar::pairs(&all, &similar::prints(&workshop.handed_out()))
    };
    let found = alike(Stamper::new(&root).unwrap());
    assert!(found.len() == 1 && found[0].names == ["alice", "2aa"] && found[0].percent > 50, "{found:?}");
    assert_eq!(alike(Stamper::new(&root).unwrap().sealed()), []);
}
