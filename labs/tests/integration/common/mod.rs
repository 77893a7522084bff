//! Test fixtures: a fake test program (worker) that misbehaves on purpose, and a course that consists of its
//! tests.

use std::path::PathBuf;

use course::manifest::{Course, Part};

/// Returns the path of the fake test program that misbehaves on purpose, which is built from
/// `examples/hostile.rs`.
pub fn hostile() -> PathBuf {
    let test = std::env::current_exe().expect("a test has a path");
    let profile = test.ancestors().nth(5).expect("a test is in PROFILE/build/PACKAGE/HASH/out");
    profile.join("examples/hostile")
}

/// Returns a course with one part, `t`, whose tests are those of the misbehaving test program in
/// `examples/hostile.rs`.
pub fn course() -> Course {
    let part: Part = toml::from_str(
        "id = 't'\ntitle = 'attacks'\nhandout = 't.md'\npoints = 180\norder = 1\n\
         [[hole]]\npath = 'mini::open'\nhandout = 't.md#open'",
    )
    .expect("the part is valid");
    Course::new(vec![part]).expect("the course is valid")
}
