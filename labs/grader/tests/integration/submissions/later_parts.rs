//! Tests which files the grader sets aside when a submission has compile errors in the work on a later part.

use std::collections::BTreeSet;
use std::path::Path;

use course::syntax::Crates;
use course::tree::Content;
use labs::grade::build::{CompileError, CompileErrors};
use labs::later_parts::set_aside;
use labs::submission::Assembly;

use crate::submissions::{GRADER, root};

/// Returns the tree that the grader builds for `part` after compile errors in all of `files`.
fn assembly_after_errors(part: &str, files: &[&Path]) -> Option<Assembly> {
    let error = |file: &&Path| {
        let location = format!("{}:1", file.display());
        CompileError { at: location, message: "expected `;`".into(), rendered: String::new() }
    };
    let errors = CompileErrors { crate_name: String::new(), errors: files.iter().map(error).collect() };
    let files = files.iter().map(|file| (file.to_path_buf(), Content::new("broken"))).collect();
    let part = GRADER.rules.course().part(part).unwrap();
    set_aside(&GRADER.rules, &Assembly { files, ..Assembly::default() }, part, &errors)
}

#[test]
fn broken_file_is_replaced_only_if_all_its_holes_belong_to_later_parts() {
    let (crates, parts) = (Crates::find(&root()).unwrap(), &GRADER.rules.course().parts);
    let holes = parts.iter().flat_map(|part| part.holes.iter().map(move |hole| (part, hole)));
    let holes: BTreeSet<_> =
        holes.map(|(part, hole)| (part.order, crates.locate(&hole.path).unwrap().file)).collect();
    for part in parts {
        for (_, file) in &holes {
            let is_needed = holes.iter().any(|(order, other)| other == file && *order <= part.order);
            let compiled =
                assembly_after_errors(&part.id, &[file]).map(|assembly| assembly.files[file].clone());
            let expected = (!is_needed).then(|| GRADER.rules.files()[file].clone());
            assert!(compiled == expected, "{} in part {}", file.display(), part.id);
        }
    }
}

#[test]
fn no_file_is_replaced_if_a_needed_file_also_fails_to_compile() {
    let later_file = Path::new("scheduler/src/balance.rs");
    assert!(
        assembly_after_errors("3b", &[later_file]).unwrap().notes[0]
            .at
            .starts_with("scheduler/src/balance.rs:1")
    );
    for other in ["kv/src/raftstore/operation/split.rs", "kv/src/own.rs"] {
        assert!(assembly_after_errors("3b", &[later_file, Path::new(other)]).is_none(), "{other}");
    }
}
