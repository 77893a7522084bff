//! Checks generated student trees. Each check returns the number of problems that it has printed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use course::manifest::{Course, Part};
use labs::grade::build::{self, Build, Effort};
use labs::grade::untouched::Untouched;
use labs::grade::worker::Program;
use labs::grade::{self, Options};
use stamper::{Level, Open, Stamper};

use crate::grading::{cause, judge, options_with_seeds, say};
use crate::levels;
use crate::scope::Scope;
use crate::switchable::SwitchableBuild;

/// The folder of the tree under test. All trees use it in turn, so that cargo rebuilds little.
pub(crate) const FOLDER: &str = "target/stamped/tree";
/// The kinds of tree, which start the names of trees. The rest of a name is the first unsolved part, or `solved`.
const KINDS: [&str; 3] = ["guided", "sealed", "open"];
/// The trees that are graded. The solved one of the open level has the reference solution's files.
const GRADED: [(&str, Option<&str>); 4] =
    [("sealed", Some("3a")), ("sealed", None), ("open", Some("2b")), ("open", None)];

fn tree_name(kind: &str, first: Option<&str>) -> String {
    format!("{kind}-{}", first.unwrap_or("solved"))
}

/// Writes the tree of `kind` in which the parts before `first` are solved, or all parts. Returns its stamper, and
/// the solved parts.
fn write_tree(root: &Path, kind: &str, first: Option<&str>) -> Result<(Stamper, Vec<String>)> {
    let level = if kind == "open" { Level::Open } else { Level::Guided };
    let stamper = level.stamper(root)?.in_one_place("stamped");
    let stamper = if kind == "sealed" { stamper.sealed() } else { stamper };
    let ids = stamper.course().parts.iter().map(|part| part.id.clone());
    let solved = Vec::from_iter(ids.take_while(|id| Some(id.as_str()) != first));
    stamper.stamp(&Open::AllBut(solved.clone()), &root.join(FOLDER), true)?;
    Ok((stamper, solved))
}

/// Type-checks each suite with the features of each part, and with only its simulations.
pub(crate) fn check_features(root: &Path, scope: &Scope) -> Result<usize> {
    let (course, mut problems) = (Course::load(root)?, 0);
    let parts = scope.parts(&course)?;
    for suite in Part::suites(&parts) {
        let manifest = course::read_text(root.join(course::manifest::suite_manifest(suite)))?;
        let features = parts.iter().map(|part| format!("part-{}", part.id)).chain(["simulations".into()]);
        for feature in features.filter(|name| manifest.contains(&format!("\n{name} = ["))) {
            let arguments =
                ["-p", &format!("{suite}-tests"), "--no-default-features", "--features", &feature];
            problems += type_check(root, root, &arguments, &format!("{suite}-tests, {feature}"))?;
        }
    }
    Ok(problems)
}

/// Type-checks the tree of each kind that starts at each part, and the solved one. The tree that starts at the first
/// part is also checked with its servers.
pub(crate) fn type_check_all(root: &Path, scope: &Scope) -> Result<usize> {
    let (course, out, mut results) = (Course::load(root)?, root.join(FOLDER), Vec::new());
    let starts =
        Vec::from_iter(scope.parts(&course)?.into_iter().map(|part| Some(part.id.as_str())).chain([None]));
    for (kind, &first) in KINDS.into_iter().flat_map(|kind| starts.iter().map(move |first| (kind, first))) {
        let name = tree_name(kind, first);
        if !scope.selects(&name) {
            continue;
        }
        let (_, solved) = write_tree(root, kind, first)?;
        results.push(type_check(root, &out, &["--workspace"], &name)?);
        if solved.is_empty() {
            let programs = ["--workspace", "--manifest-path", "labs/programs/Cargo.toml"];
            results.push(type_check(root, &out, &programs, &format!("{name}, servers"))?);
        }
    }
    sum_of_problems(&results)
}

fn sum_of_problems(by_tree: &[usize]) -> Result<usize> {
    ensure!(!by_tree.is_empty(), "no tree was checked: correct the parts or `--only`");
    Ok(by_tree.iter().sum())
}

/// Runs `cargo check` in `tree`, with the target folder of `root`. Any output, such as a warning, is a
/// problem.
fn type_check(root: &Path, tree: &Path, arguments: &[&str], name: &str) -> Result<usize> {
    let target = build::target_folder(root);
    let mut cargo = Command::new("cargo");
    cargo
        .args(["check", "--quiet", "--locked", "--profile=quick", "--target-dir"])
        .arg(target)
        .args(arguments);
    let output = cargo.current_dir(tree).output().context("cannot run cargo")?;
    let is_clean = output.status.success() && output.stderr.is_empty();
    say(if is_clean { '✔' } else { '✘' }, name, &String::from_utf8_lossy(&output.stderr));
    Ok(usize::from(!is_clean))
}

/// Grades the switchable build with the holes open from each part on.
pub(crate) fn grade_checkpoints(root: &Path, scope: &Scope) -> Result<usize> {
    let (stamper, mut problems) = (Stamper::new(root)?.with_holes_of_both_levels()?, 0);
    let parts = scope.parts(stamper.course())?;
    let switchable = SwitchableBuild::open_for(root, &stamper, &parts)?;
    for first in &parts {
        // The tree is not built. It shows which functions are untouched, as a student's would.
        let (_, solved) = write_tree(root, "guided", Some(&first.id))?;
        let name = tree_name("guided", Some(&first.id));
        let tree = Tree { root, stamper: &stamper, name: &name, parts: &parts, solved: &solved };
        let options = options_with_seeds(scope.seeds.unwrap_or(1));
        problems += tree.grade(|part| switchable.unimplemented_from(first, part), options)?;
    }
    Ok(problems)
}

/// Builds the [`GRADED`] trees without optimisation, and grades them with one seed.
pub(crate) fn grade_samples(root: &Path, scope: &Scope) -> Result<usize> {
    let mut results = Vec::new();
    for (kind, first) in GRADED.into_iter().filter(|(kind, first)| scope.selects(&tree_name(kind, *first))) {
        let (stamper, solved) = write_tree(root, kind, first)?;
        if (kind, first) == ("open", None) {
            stamper.stamp(&Open::AllBut(Vec::new()), &root.join(FOLDER), true)?;
            levels::restore_reference_files(root, &Stamper::new(root)?, &root.join(FOLDER))?;
        }
        let (name, parts) = (tree_name(kind, first), scope.parts(stamper.course())?);
        let tree = Tree { root, stamper: &stamper, name: &name, parts: &parts, solved: &solved };
        results.push(tree.build_and_grade(Effort::Quick, options_with_seeds(scope.seeds.unwrap_or(1)))?);
    }
    sum_of_problems(&results)
}

/// Builds the alternative solutions in `labs/cores`, and grades the parts that run their code.
pub(crate) fn grade_cores(root: &Path, scope: &Scope) -> Result<usize> {
    let mut results = Vec::new();
    for name in levels::cores(root)?.iter().filter(|name| scope.selects(name)) {
        let (stamper, solved) = levels::write_core_tree(root, name, &root.join(FOLDER))?;
        let mut parts = scope.parts(stamper.course())?;
        parts.retain(|part| solved.contains(&part.id));
        if !parts.is_empty() {
            let tree = Tree { root, stamper: &stamper, name, parts: &parts, solved: &solved };
            results.push(
                tree.build_and_grade(Effort::Usual, Options { seeds: scope.seeds, ..Options::bare() })?,
            );
        }
    }
    sum_of_problems(&results)
}

/// Builds `suite` in the tree in [`FOLDER`], which is called `name`. Returns the test executable, and the compiler's
/// warnings.
pub(crate) fn build(root: &Path, name: &str, suite: &str, effort: Effort) -> Result<(PathBuf, Vec<String>)> {
    let out = root.join(FOLDER);
    let manifest = out.join(build::suite_manifest(suite));
    std::fs::write(&manifest, build::rename_worker(&course::read_text(&manifest)?, suite, "stamped")?)?;
    match build::build_copy(root, &out, suite, "stamped", effort)? {
        Build::Done { worker, warnings } => Ok((worker, warnings)),
        Build::Broken(errors) => {
            let first = errors.errors.first().map(|error| error.rendered.as_str());
            bail!("the tree {name} does not compile:\n{}", first.unwrap_or_default())
        }
    }
}

/// The student tree in [`FOLDER`].
struct Tree<'a> {
    /// The root of the reference tree.
    root: &'a Path,
    stamper: &'a Stamper,
    name: &'a str,
    /// The parts to grade.
    parts: &'a [&'a Part],
    /// The ids of the solved parts.
    solved: &'a [String],
}

impl Tree<'_> {
    /// Builds and grades the tree. A compiler warning is a problem too.
    fn build_and_grade(&self, effort: Effort, options: Options) -> Result<usize> {
        let (mut workers, mut problems) = (BTreeMap::new(), 0);
        for suite in Part::suites(self.parts) {
            let (worker, warnings) = build(self.root, self.name, suite, effort)?;
            workers.insert(suite, worker);
            warnings.iter().for_each(|warning| say('✘', self.name, warning));
            problems += warnings.len();
        }
        Ok(problems + self.grade(|part| grade::program(workers[part.suite.as_str()].clone()), options)?)
    }

    /// Runs the tests of each part with its `program`. A solved part must get full points, and every test of an
    /// unsolved part must end with *not implemented yet*.
    fn grade(&self, program: impl Fn(&Part) -> Program, options: Options) -> Result<usize> {
        let (out, mut problems) = (self.root.join(FOLDER), 0);
        let course = Course::load(&out)?;
        let options = Options { untouched: Untouched::find(&out, &course, &course.parts), ..options };
        for part in self.parts {
            let verdict = judge(self.stamper, part, program(part), &options)?;
            let (is_expected, state) = match (&verdict.first, self.solved.contains(&part.id)) {
                (None, true) => (true, "has full points".to_owned()),
                (Some(_), false) if verdict.all_open => (true, "is not implemented yet".to_owned()),
                (Some(test), true) => {
                    (false, format!("is solved, but fails {} ({})", test.info.name, cause(test)))
                }
                (_, false) => (
                    false,
                    "is unsolved, but a test has another result than `not implemented yet`".to_owned(),
                ),
            };
            say(if is_expected { '✔' } else { '✘' }, self.name, &format!("{} {state}", part.id));
            problems += usize::from(!is_expected);
        }
        Ok(problems)
    }
}
