//! Builds the reference solution once with many changes compiled in, each of which can be switched on at run
//! time. This is called the *switchable build*.
//!
//! A change ([`Injection`]) is a deliberately planted bug, an alternative correct solution (a *legal
//! variant*), or a `todo!` in place of a function that students write. An environment variable activates one
//! change at a time (see [`crate::planted`]). Testing hundreds of bugs therefore takes a single build.
//!
//! Planted bugs are listed in `labs/bugs/<part>.toml`. Legal variants, which must pass the tests, are listed in
//! `labs/variants/*.toml`:
//!
//! ```toml
//! [[bug]]                                         # [[variant]] in labs/variants
//! id = "vote-twice"
//! part = "2aa"                                    # the part that must catch it; not for variants
//! title = "grants every vote request"
//! misconception = "a vote is a matter of terms only"
//! path = "raft::election::Raft::handle_request_vote"
//! find = "self.vote == candidate || can_vote"     # occurs once in the body, ignoring whitespace
//! replace = "true"
//!
//! [[variant.edit]]                                # or [[bug.edit]]: further changes, or all of them
//! path = "…"                                      # with find and replace
//! ```
//!
//! Instead of `find` and `replace`, a change may have `body`, which replaces the function's whole body.
//!
//! A variant has `why_legal` instead of `misconception`. It sets `only = "random"` if the unit tests do not
//! apply to it. It needs `part` only if it changes no hole. `convention` has the full names of the tests that
//! give it advice, separated by `, `. If it departs harmlessly from a doc comment or a chapter, `loses` is the
//! full name of the one unit test that it fails. `combines` lists other variants whose changes come before its
//! own. Such a variant may lose one test for each departure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use course::manifest::{Part, hole_body, read_folder};
use labs::grade::build::{self, Build, Effort};
use labs::grade::program;
use labs::grade::worker::Program;
use serde::Deserialize;
use stamper::Stamper;

use super::{checksum, planted};

/// A special value for the environment variable `TINYKV_PLANTED`, which normally selects a planted bug by
/// number. This value makes a test process exit as soon as it enters a function that students write.
///
/// It is used to prove that the grader can replay a recorded test without running student code. See
/// [`SwitchableBuild::judges`].
const VERIFIER_NUMBER: u16 = u16::MAX;

/// A change to the reference solution that can be switched on at run time: a planted bug, an alternative
/// correct solution (legal variant), or one function left unimplemented (an open hole).
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Injection {
    /// The number of this planted bug, alternative solution or unimplemented function, counted from 1.
    /// Setting the environment variable `TINYKV_PLANTED` to it switches that code on.
    #[serde(skip)]
    pub number: u16,
    /// Whether this is a planted bug, an alternative correct solution, or an unimplemented function.
    #[serde(skip)]
    pub kind: Kind,
    /// The unique id of a planted bug or alternative solution, or the item path of the function that is left
    /// unimplemented.
    pub id: String,
    /// The course part whose tests must fail while this change is active. For a variant, it is empty or
    /// the first part whose tests run the changed code.
    #[serde(default)]
    pub part: String,
    /// A one-line description of how this planted bug or other change makes the code behave differently from
    /// the reference solution.
    pub title: String,
    /// For a planted bug, the misunderstanding that leads to it.
    #[serde(default)]
    pub misconception: String,
    /// For a variant, the reason why it is correct.
    #[serde(default)]
    pub why_legal: String,
    #[serde(default)]
    path: String,
    #[serde(default)]
    find: String,
    #[serde(default)]
    replace: String,
    body: Option<String>,
    #[serde(default, rename = "edit")]
    edits: Vec<Change>,
    #[serde(default)]
    combines: Vec<String>,
    /// The kinds of test that the code must still pass with this change. It applies only to changes that are
    /// meant to be correct, and is ignored for deliberate bugs and unimplemented functions.
    #[serde(default)]
    pub only: Only,
    /// For a variant that departs from conventions, the full names of the unit tests that give it advice,
    /// separated by `, `.
    #[serde(default)]
    pub convention: String,
    /// For a variant that departs harmlessly from a requirement, the full name of the unit test that it fails.
    /// A variant that combines others may have several names, separated by `, `.
    #[serde(default)]
    pub loses: String,
    /// For a variant that calls a function of a later task, the item path of that function.
    pub calls: Option<String>,
}

impl Injection {
    /// Returns the changes of this entry, in the order in which they apply.
    fn changes(&self) -> Vec<Change> {
        let Injection { path, find, replace, body, edits, .. } = self.clone();
        (!path.is_empty()).then_some(Change { path, find, replace, body }).into_iter().chain(edits).collect()
    }

    /// Returns the path of the function that this entry changes, unless it changes several.
    pub(crate) fn only_function(&self) -> Option<String> {
        let mut paths = self.changes().into_iter().map(|change| change.path);
        paths.next().filter(|first| paths.all(|path| path == *first))
    }

    /// Returns this variant with the changes of those `variants` that it combines.
    fn combined(&self, variants: &[Injection]) -> Result<Injection> {
        ensure!(
            !self.combines.is_empty() || !self.loses.contains(','),
            "`{}` loses several tests, but one departure may cost only one: give the requirement an owner",
            self.id
        );
        let mut edits = Vec::new();
        for id in &self.combines {
            let other = variants.iter().find(|other| other.id == *id && other.combines.is_empty());
            let missing =
                || format!("`{}` combines `{id}`, which is not the id of a single variant", self.id);
            edits.extend(other.with_context(missing)?.changes());
        }
        edits.extend(self.changes());
        Ok(Injection { path: String::new(), edits, ..self.clone() })
    }

    /// Returns a hash of this entry of `labs/bugs` or `labs/variants`, which does not depend on the others.
    pub(crate) fn entry_hash(&self) -> String {
        let mut texts =
            vec![&self.part, &self.title, &self.misconception, &self.path, &self.find, &self.replace];
        texts.extend(&self.body);
        for edit in &self.edits {
            texts.extend([&edit.path, &edit.find, &edit.replace].into_iter().chain(&edit.body));
        }
        checksum::hash(texts.into_iter().flat_map(|text| text.lines()))
    }
}

/// The kinds of change to the reference solution that can be switched on at run time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A deliberately planted bug, which the tests of its part must catch.
    Bug,
    /// An alternative correct solution (legal variant), which must pass every test that its entry does not
    /// name in `loses`.
    Variant,
    /// One function left unimplemented, while everything else is solved.
    #[default]
    Hole,
}

/// The kinds of test that an alternative correct solution must pass. Usually these are all kinds, but a
/// solution is exempt from the unit tests if they assume another configuration than it uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Only {
    /// All tests.
    #[default]
    All,
    /// Only the randomized simulations and the exhaustive searches must pass, and the unit tests are skipped.
    /// This is for a correct variant of the solution that changes configuration values on which the unit
    /// tests depend.
    Random,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    path: String,
    #[serde(default)]
    find: String,
    #[serde(default)]
    replace: String,
    body: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    #[serde(default, rename = "bug")]
    bugs: Vec<Injection>,
    #[serde(default, rename = "variant")]
    variants: Vec<Injection>,
}

/// One build of the reference solution in which any planted bug, alternative solution or unimplemented
/// function can be switched on at run time.
pub struct SwitchableBuild {
    /// All planted bugs, alternative solutions and unimplemented functions in this build, sorted by the
    /// number that selects each of them at run time.
    pub injections: Vec<Injection>,
    /// The path of each suite's test executable.
    programs: BTreeMap<String, PathBuf>,
}

impl SwitchableBuild {
    /// Builds test executables in which any planted bug or alternative solution can be switched on at run
    /// time.
    ///
    /// Copies the reference solution from the repository at `root` to the folder `target/zoo`, inserts all
    /// those changes into the copy, and compiles it. `stamper` supplies the course's parts and source files.
    pub fn open(root: &Path, stamper: &Stamper) -> Result<SwitchableBuild> {
        SwitchableBuild::open_with(root, stamper, &stamper.course().suites(), Effort::Usual)
    }

    /// Does what [`SwitchableBuild::open`] does, but builds only the suites of `parts`.
    pub(crate) fn open_for(root: &Path, stamper: &Stamper, parts: &[&Part]) -> Result<SwitchableBuild> {
        SwitchableBuild::open_with(root, stamper, &Part::suites(parts), Effort::Usual)
    }

    /// Does what [`SwitchableBuild::open`] does for `suites`, at the optimisation level `effort`.
    pub(crate) fn open_with(
        root: &Path,
        stamper: &Stamper,
        suites: &[&str],
        effort: Effort,
    ) -> Result<SwitchableBuild> {
        let injections = injections(root, stamper)?;
        let folder = root.join("target/zoo");
        generate(root, stamper, &injections, &folder)?;
        eprintln!(
            "building the test executables with {} switchable changes (planted bugs, correct variants and \
             unimplemented functions)",
            injections.len()
        );
        let mut programs = BTreeMap::new();
        for &suite in suites {
            match build::build_copy(root, &folder, suite, "zoo", effort)? {
                Build::Done { worker, .. } => drop(programs.insert(suite.to_owned(), worker)),
                Build::Broken(errors) => {
                    let all: Vec<_> = errors.errors.iter().map(|error| error.rendered.as_str()).collect();
                    bail!(
                        "the test executables do not compile. Check the `replace` text of the planted bug \
                         or correct variant named below.\n{}",
                        all.join("\n")
                    )
                }
            }
        }
        Ok(SwitchableBuild { injections, programs })
    }

    /// Returns the command that runs the tests of `part` with `injection`, such as a planted bug, switched
    /// on.
    pub fn with(&self, injection: &Injection, part: &Part) -> Program {
        planted::alive(program(self.programs[&part.suite].clone()), injection.number)
    }

    /// Returns the command that runs the tests of `part` with the functions of `first` and of all later parts
    /// unimplemented.
    pub(crate) fn unimplemented_from(&self, first: &Part, part: &Part) -> Program {
        let holes = self.of(Kind::Hole).skip_while(|hole| hole.part != first.id);
        self.without(self.reference(part), &Vec::from_iter(holes.map(|hole| hole.id.as_str())))
    }

    /// Returns `program` with the functions at the paths `unwritten` as students receive them.
    pub(crate) fn without(&self, mut program: Program, unwritten: &[&str]) -> Program {
        let holes = self.of(Kind::Hole).filter(|hole| unwritten.contains(&hole.id.as_str()));
        let numbers = Vec::from_iter(holes.map(|hole| hole.number.to_string()));
        program.env.push(("TINYKV_UNWRITTEN".into(), numbers.join(",")));
        program
    }

    /// Returns, for each test suite, a test program that exits with status 9 as soon as it enters a function
    /// that students write.
    ///
    /// The instructor's grader detects faked passes by replaying a recording of each test in a program
    /// without student code. The programs returned here stand in for that program. If a replay passes in one
    /// of them, the replay did not need student code.
    pub(crate) fn judges(&self) -> BTreeMap<String, Program> {
        let verifier = |worker: &PathBuf| planted::alive(program(worker.clone()), VERIFIER_NUMBER);
        self.programs.iter().map(|(suite, worker)| (suite.clone(), verifier(worker))).collect()
    }

    /// Returns the command that runs the tests of `part` against the unchanged reference solution.
    pub(crate) fn reference(&self, part: &Part) -> Program {
        program(self.programs[&part.suite].clone())
    }

    /// Returns one hash of all the test executables, which identifies this build.
    pub(crate) fn digest(&self) -> Result<String> {
        let mut hasher = blake3::Hasher::new();
        for program in self.programs.values() {
            hasher.update(
                &std::fs::read(program)
                    .context("cannot read the test executable that contains the planted bugs")?,
            );
        }
        Ok(hasher.finalize().to_hex().to_string())
    }

    /// Returns the code changes of one `kind` that are compiled into this build, such as all planted bugs.
    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Injection> {
        self.injections.iter().filter(move |injection| injection.kind == kind)
    }
}

/// Returns all changes to the reference solution that can be switched on at run time, and numbers them. The
/// planted bugs and alternative correct solutions are read from their files. In addition, each function that
/// students write gets a change that replaces its body with `todo!`.
pub fn injections(root: &Path, stamper: &Stamper) -> Result<Vec<Injection>> {
    let mut all = Vec::new();
    for entry in read(&root.join("labs/bugs"))?.into_iter().flat_map(|list| list.bugs) {
        stamper.course().part(&entry.part).with_context(|| format!("bug {}", entry.id))?;
        all.push(Injection { kind: Kind::Bug, ..entry });
    }
    let variants =
        Vec::from_iter(read(&root.join("labs/variants"))?.into_iter().flat_map(|list| list.variants));
    for entry in &variants {
        all.push(Injection { kind: Kind::Variant, ..entry.combined(&variants)? });
    }
    for part in &stamper.course().parts {
        for hole in &part.holes {
            let (id, part) = (hole.path.clone(), part.id.clone());
            all.push(Injection { kind: Kind::Hole, id, part, ..Injection::default() });
        }
    }
    let mut seen = BTreeMap::new();
    for (number, injection) in (1..).zip(&mut all) {
        injection.number = number;
        if let Some(earlier_kind) = seen.insert(injection.id.clone(), injection.kind) {
            bail!(
                "the id `{}` is used twice (its first use is for an entry of kind {earlier_kind:?}): give each \
                 planted bug and variant its own id",
                injection.id
            );
        }
    }
    Ok(all)
}

fn read(folder: &Path) -> Result<Vec<List>> {
    if folder.is_dir() { read_folder(folder) } else { Ok(Vec::new()) }
}

/// Writes a copy of the reference solution to `folder`, in which each of the injections, such as planted
/// bugs, can be switched on at run time.
pub fn generate(root: &Path, stamper: &Stamper, injections: &[Injection], folder: &Path) -> Result<()> {
    let mut arms: BTreeMap<String, Vec<(u16, String)>> = BTreeMap::new();
    let mut holes = BTreeMap::new();
    for injection in injections {
        for (path, body) in bodies(stamper, injection).with_context(|| format!("`{}`", injection.id))? {
            arms.entry(path).or_default().push((injection.number, body));
        }
        if let Some((part, hole)) =
            stamper.course().hole(&injection.id).filter(|_| injection.kind == Kind::Hole)
        {
            let arms = arms.entry(injection.id.clone()).or_default();
            arms.push((VERIFIER_NUMBER, "{ std::process::exit(9) }".to_owned()));
            holes.insert(&injection.id, (injection.number, hole_body(part, hole)?));
        }
    }
    let choice = |(path, arms): (String, Vec<_>)| {
        let mut body = planted::choice(&planted::body(stamper, &path)?, &arms);
        if let Some((number, unwritten)) = holes.get(&path) {
            body = format!("{{ if crate::planted::is_unwritten({number}) {{ {unwritten}\n}} else {body} }}");
        }
        Ok((path, body))
    };
    planted::write(root, stamper, &arms.into_iter().map(choice).collect::<Result<_>>()?, "zoo", folder)
}

/// Reports planted bugs and alternative solutions whose edits no longer apply to the reference solution's
/// source.
pub(crate) fn complaints(root: &Path, stamper: &Stamper) -> Result<Vec<String>> {
    let problem = |injection: &Injection| {
        let list = match injection.kind {
            Kind::Bug => format!("labs/bugs/{}.toml", injection.part),
            Kind::Variant => "labs/variants".to_owned(),
            Kind::Hole => format!("labs/parts/{}.toml", injection.part),
        };
        Some(format!("{list}: {}: {:#}", injection.id, bodies(stamper, injection).err()?))
    };
    Ok(injections(root, stamper)?.iter().filter_map(problem).collect())
}

/// Applies `injection`, such as a planted bug, to the source text of the reference solution. Returns a map
/// from the path of each changed function to its new body.
pub fn bodies(stamper: &Stamper, injection: &Injection) -> Result<BTreeMap<String, String>> {
    let mut bodies = BTreeMap::new();
    if injection.kind == Kind::Hole {
        let (part, hole) = stamper.course().hole(&injection.id).context(
            "cannot replace a function's body with `todo!` to check that the tests notice: labs/parts does \
             not list that function as one that students write",
        )?;
        stamper.open_hole(part, hole)?;
        bodies.insert(injection.id.clone(), format!("{{ {} }}", hole_body(part, hole)?));
    }
    for change in injection.changes() {
        let body = match bodies.remove(&change.path) {
            Some(body) => body,
            None => planted::body(stamper, &change.path)?,
        };
        let changed = match &change.body {
            Some(new_body) => format!("{{\n{new_body}}}"),
            None => replace(&body, &change.find, &change.replace)?,
        };
        bodies.insert(change.path.clone(), changed);
    }
    Ok(bodies)
}

/// Replaces the only occurrence of `find` in `body` by `replacement`. Whitespace is ignored, so that
/// reformatting the reference does not break a planted bug.
pub fn replace(body: &str, find: &str, replacement: &str) -> Result<String> {
    let Range { start, end } = locate(body, find)?;
    Ok(format!("{}{replacement}{}", &body[..start], &body[end..]))
}

/// Returns the bytes of the only occurrence of `find` in `body`, ignoring whitespace.
pub(crate) fn locate(body: &str, find: &str) -> Result<Range<usize>> {
    let wanted: Vec<char> = find.chars().filter(|c| !c.is_whitespace()).collect();
    ensure!(!wanted.is_empty(), "`find` is empty");
    let letters: Vec<(usize, char)> = body.char_indices().filter(|(_, c)| !c.is_whitespace()).collect();
    let places: Vec<usize> = (0..letters.len().saturating_sub(wanted.len() - 1))
        .filter(|&at| wanted.iter().zip(&letters[at..]).all(|(a, (_, b))| a == b))
        .collect();
    let [place] = places[..] else {
        bail!(
            "cannot apply a planted bug or variant: the text to replace (`find`), `{find}`, \
             occurs {} times in the function to be changed, but must occur once. Adapt `find` and `replace` \
             to the current code of the reference solution",
            places.len()
        );
    };
    let (last, c) = letters[place + wanted.len() - 1];
    Ok(letters[place].0..last + c.len_utf8())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snippet_is_found_regardless_of_whitespace() {
        let body = "{\n    let a = b\n        .c();\n    a == é\n}";
        assert_eq!(
            replace(body, "let a = b.c();", "let a = 1;").unwrap(),
            "{\n    let a = 1;\n    a == é\n}"
        );
        assert_eq!(replace(body, "a == é", "true").unwrap(), "{\n    let a = b\n        .c();\n    true\n}");
        assert!(replace(body, "a", "b").unwrap_err().to_string().contains("2 times"));
        assert!(replace(body, "x", "b").unwrap_err().to_string().contains("0 times"));
    }
}
