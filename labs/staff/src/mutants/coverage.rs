//! Measures the code coverage of the graded tests. It looks at the reference solution of each function that
//! students write, and at the tests of the course part that assigns the function. If those tests never reach
//! some code, they cannot catch a student's mistake there.
//!
//! The measurement uses the test executable that is built for mutation testing. In the unmutated version of
//! each function, every statement, match arm and closure gets a call that records that it was reached (see
//! [`planted`]).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::edit::{self, Edit};
use course::manifest::Part;
use labs::grade::worker::Program;
use labs::grade::{Options, Silent, Status, run_part};
use stamper::Stamper;
use syn::Expr;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::legal::Unreached;
use crate::planted;

/// A statement, match arm or closure that is instrumented to measure code coverage.
#[derive(Clone, Debug)]
pub struct Place {
    /// The Rust path, such as `raft::log::RaftLog::term`, of the function that contains this statement, match
    /// arm or closure.
    pub path: String,
    /// The first source line of this statement, match arm or closure.
    pub text: String,
    /// The byte offset of this statement, match arm or closure in the body of its function.
    at: usize,
    /// The byte offset of the end of the block that contains this statement, match arm or closure. If the
    /// tests never reach the statement, they do not reach the code from there to this offset either.
    until: usize,
}

/// Copies of the reference solution's function bodies, instrumented to record code coverage. There is a copy
/// for each function that students must write for one test suite.
#[derive(Default)]
pub struct Watched {
    /// The statements, match arms and closures whose coverage is recorded. Each is identified by its index in
    /// this list.
    pub places: Vec<Place>,
    /// The body of each function with the calls that record coverage inserted, by item path.
    pub bodies: BTreeMap<String, String>,
}

impl Watched {
    /// Adds coverage instrumentation to the reference bodies of all functions that students write for
    /// `suite`.
    pub fn new(stamper: &Stamper, suite: &str) -> Result<Watched> {
        let mut watched = Watched::default();
        for hole in
            stamper.course().parts.iter().filter(|part| part.suite == suite).flat_map(|part| &part.holes)
        {
            let text = planted::body(stamper, &hole.path)?;
            let body = instrument(&hole.path, &text, &mut watched.places)?;
            watched.bodies.insert(hole.path.clone(), body);
        }
        Ok(watched)
    }
}

fn instrument(path: &str, text: &str, places: &mut Vec<Place>) -> Result<String> {
    let mut instrumenter = Instrumenter { path, text, places, edits: Vec::new() };
    instrumenter.visit_block(&syn::parse_str(text)?);
    edit::apply(text, &instrumenter.edits)
}

struct Instrumenter<'a> {
    path: &'a str,
    text: &'a str,
    places: &'a mut Vec<Place>,
    edits: Vec<Edit>,
}

impl Instrumenter<'_> {
    /// Registers the byte range `code` of a function body as a coverage point. `until` is the byte offset at
    /// which the enclosing block ends. Returns a Rust statement to insert before `code`, which records at run
    /// time that this point was reached.
    fn add_coverage_point(&mut self, code: Range<usize>, until: usize) -> String {
        let text = self.text[code.clone()].lines().next().unwrap_or_default().trim().to_owned();
        self.places.push(Place { path: self.path.into(), text, at: code.start, until });
        format!("crate::planted::enter({});", self.places.len() - 1)
    }

    fn insert(&mut self, at: usize, text: String) {
        self.edits.push(Edit { range: at..at, text });
    }

    /// Wraps `value`, the expression of a match arm or closure, in a block that first records that it was
    /// reached, for code coverage. An expression that is already a block is skipped, because its statements
    /// get such calls anyway.
    fn instrument_expr(&mut self, value: &Expr) {
        if !matches!(value, Expr::Block(_)) {
            let range = value.span().byte_range();
            let probe = self.add_coverage_point(range.clone(), range.end);
            self.insert(range.start, format!("{{ {probe} "));
            self.insert(range.end, " }".into());
        }
    }
}

impl<'ast> Visit<'ast> for Instrumenter<'_> {
    fn visit_block(&mut self, block: &'ast syn::Block) {
        let range = block.span().byte_range();
        if block.stmts.is_empty() {
            let probe = self.add_coverage_point(range.clone(), range.end);
            self.insert(range.start + 1, probe);
        }
        for statement in block.stmts.iter().filter(|statement| !matches!(statement, syn::Stmt::Item(_))) {
            let code = statement.span().byte_range();
            let probe = self.add_coverage_point(code.clone(), range.end);
            self.insert(code.start, format!("{probe} "));
        }
        visit::visit_block(self, block);
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        self.instrument_expr(&arm.body);
        visit::visit_arm(self, arm);
    }

    fn visit_expr_closure(&mut self, closure: &'ast syn::ExprClosure) {
        self.instrument_expr(&closure.body);
        visit::visit_expr_closure(self, closure);
    }
}

/// The code coverage of one part: the instrumented statements, match arms and closures that its tests reach.
pub struct Entered<'a> {
    /// The course part whose tests are measured.
    pub part: &'a Part,
    /// The file in which the test executable records code coverage. Each line is the index of a statement,
    /// match arm or closure that the tests reached. Each build of the executable has its own file.
    file: PathBuf,
}

impl<'a> Entered<'a> {
    /// Returns the coverage record of `part` for the test executable whose hash is `build`.
    pub fn new(root: &Path, part: &'a Part, build: &str) -> Entered<'a> {
        Entered { part, file: root.join(format!("target/mutants-entered/{}-{build}", part.id)) }
    }

    /// Returns whether the coverage has already been measured.
    pub fn is_known(&self) -> bool {
        self.file.exists()
    }

    /// Measures the code coverage by running the part's tests with `program`, a test executable that records
    /// which code it reaches.
    pub fn run(&self, stamper: &Stamper, mut program: Program) -> Result<()> {
        let partial_file = self.file.with_file_name(&self.part.id);
        std::fs::create_dir_all(
            self.file.parent().context("the path of the coverage file has no parent folder")?,
        )?;
        let _ = std::fs::remove_file(&partial_file);
        program.env.push(("TINYKV_ENTERED".into(), partial_file.display().to_string()));
        let (_, results) = run_part(self.part, program, stamper.course(), &Options::bare(), &Silent)?;
        let failed = results.iter().find(|result| result.status != Status::Passed);
        ensure!(
            failed.is_none(),
            "the reference solution fails the test {}",
            failed.map_or("", |result| &result.info.name)
        );
        std::fs::rename(&partial_file, &self.file).context("the tests wrote no code coverage file")
    }

    /// Finds the code that this course part's tests never reached. `places` lists the statements, match arms
    /// and closures whose coverage was recorded. Only those in the functions that students write in this part
    /// count.
    ///
    /// Returns their total number, and the unreached ones. Code that follows an unreached statement in the
    /// same block is not listed separately.
    pub fn missing<'p>(&self, places: &'p [Place]) -> Result<(usize, Vec<&'p Place>)> {
        let entered = course::read_text(&self.file)?;
        let entered: BTreeSet<usize> = entered.lines().filter_map(|number| number.parse().ok()).collect();
        let (mut count, mut missing) = (0, Vec::<&Place>::new());
        let is_in_part = |place: &Place| self.part.holes.iter().any(|hole| hole.path == place.path);
        for (number, place) in places.iter().enumerate().filter(|(_, place)| is_in_part(place)) {
            let follows =
                |first: &&Place| first.path == place.path && (first.at..first.until).contains(&place.at);
            count += 1;
            if !entered.contains(&number) && !missing.iter().any(follows) {
                missing.push(place);
            }
        }
        Ok((count, missing))
    }
}

/// Filters the known exceptions out of a coverage report. `missing` is the code that no test reached, and
/// `listed` is the code that is documented as unreached. Every match is removed from `missing`. Returns the
/// stale entries of `listed`, which matched nothing.
pub fn explain<'a>(missing: &mut Vec<&Place>, listed: &'a [Unreached]) -> Vec<&'a Unreached> {
    let is_match = |entry: &Unreached, place: &Place| {
        entry.path == place.path
            && super::legal::bare(&place.text).starts_with(&super::legal::bare(&entry.find))
    };
    let stale = listed.iter().filter(|entry| !missing.iter().any(|place| is_match(entry, place))).collect();
    missing.retain(|place| !listed.iter().any(|entry| is_match(entry, place)));
    stale
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_arms_and_closures_are_instrumented_for_coverage() {
        let text = "{ let a = b.map(|x| x + 1); match a { 1 => {} 2 => c(), _ => { return; } } }";
        let mut places = Vec::new();
        let instrumented = instrument("f", text, &mut places).unwrap();
        let expected = "{ E0 let a = b.map(|x| { E2 x + 1 }); E1 match a { 1 => {E3} 2 => { E4 c() }, _ => { E5 return; } } }";
        let abbreviate =
            |text: &str| text.replace("crate::planted::enter(", "E").replace(");", "").replace(' ', "");
        assert_eq!(abbreviate(&instrumented), abbreviate(expected));
        let texts: Vec<&str> = places.iter().map(|place| place.text.as_str()).collect();
        assert_eq!(texts[2..], ["x + 1", "{}", "c()", "return;"]);
    }
}
