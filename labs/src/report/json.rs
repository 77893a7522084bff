//! The result of a grading run as JSON. `docs/src/result.schema.json` describes the fields, and a test
//! validates real results against that schema.

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use verdict::{Cost, Failure, Finding, PLAN_VERSION, Plan, TestKind};

use super::scorecard::short;
use crate::grade::build::CompileError;
use crate::grade::{Graded, Missing, Options, Status, TestResult};
use crate::submission::Note;

/// The name and version of the JSON format.
pub(crate) const SCHEMA: &str = "tinykv/result/2";

#[derive(Serialize)]
struct Report<'a> {
    schema: &'a str,
    harness: &'a str,
    target: &'a str,
    points: u32,
    max: u32,
    status: u8,
    whole: bool,
    base: u64,
    audit: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    jailed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    sandbox: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    release: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seeds: Option<u64>,
    parts: Vec<Points<'a>>,
    build: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    errors: Vec<CompileError>,
    #[serde(skip_serializing_if = "<[Note]>::is_empty")]
    notes: &'a [Note],
    tests: Vec<Test<'a>>,
}

#[derive(Serialize)]
struct Points<'a> {
    part: &'a str,
    points: u32,
    max: u32,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sealed: bool,
}

#[derive(Serialize)]
struct Test<'a> {
    name: &'a str,
    kind: &'a str,
    about: &'a str,
    handout: &'a str,
    status: Status,
    points: u32,
    max: u32,
    seeds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    passed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<&'a str>,
    cost: Cost,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<&'a Failure>,
    #[serde(skip_serializing_if = "<[Finding]>::is_empty")]
    advice: &'a [Finding],
    #[serde(skip_serializing_if = "Option::is_none")]
    died: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<&'a Missing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<String>,
}

/// Returns the result of a grading run as JSON. It contains no timings, so the same code always gives the
/// same bytes.
pub fn render(graded: &Graded, options: &Options) -> String {
    let report = Report {
        schema: SCHEMA,
        // Omit the version suffix of a stamped tree, so that the result is the same in every tree.
        harness: env!("CARGO_PKG_VERSION").split('-').next().unwrap_or_default(),
        target: &graded.target,
        points: graded.points,
        max: graded.max,
        status: graded.status(),
        whole: graded.whole,
        base: options.base_seed,
        audit: options.audit,
        jailed: options
            .sandbox
            .as_ref()
            .map_or(!options.starter.is_empty(), |level| level.starts_with("landlock")),
        sandbox: options.sandbox.as_deref(),
        release: graded.release.as_deref(),
        seeds: options.seeds,
        parts: points_by_part(graded),
        build: if graded.broken.is_some() { "broken" } else { "done" },
        errors: graded.broken.iter().flat_map(|broken| &broken.errors).map(plain_error).collect(),
        notes: &graded.notes,
        tests: graded.tests.iter().map(test_entry).collect(),
    };
    serde_json::to_string_pretty(&report).expect("a report can always be serialized as JSON")
}

/// Parses the simulation run to replay from `file`, which holds a saved run or a JSON grading result. From a
/// result, returns the failing run of `test`, or by default the first failing run.
pub fn plan(file: &[u8], test: Option<&str>) -> Result<Plan> {
    let file: Value = serde_json::from_slice(file)?;
    if file.get("schema").is_none() {
        return decode_plan(&file);
    }
    version(&file)?;
    let tests = file["tests"].as_array().context("the file is a grading result that contains no tests")?;
    let is_requested = |plan: &&Value| {
        let name = plan["test"].as_str();
        name.is_some_and(|name| test.is_none_or(|test| name == test || short(name) == test))
    };
    let plan = tests.iter().map(|test| &test["failure"]["plan"]).find(is_requested);
    let plan = plan.context(
        "the grading result contains no matching failed simulation run to replay. A unit test has no saved \
         run: to repeat one, use only TEST=name",
    )?;
    decode_plan(plan)
}

fn decode_plan(plan: &Value) -> Result<Plan> {
    // The version comes first, because the other fields of a newer plan may not parse.
    let version = plan["version"].as_u64().unwrap_or_default();
    ensure!(
        version <= PLAN_VERSION.into(),
        "the plan has format {version}, and this program knows formats up to {PLAN_VERSION}: use a newer \
         release to replay this saved run"
    );
    Ok(Plan::deserialize(plan)?)
}

/// Returns the format version of a result, which is the number at the end of its `schema`.
///
/// # Errors
/// The value is not a result, or a newer release wrote it.
pub fn version(result: &Value) -> Result<u32> {
    let number = |schema: &str| schema.strip_prefix("tinykv/result/")?.parse::<u32>().ok();
    let schema = result["schema"].as_str().unwrap_or_default();
    let (found, supported) = number(schema).zip(number(SCHEMA)).with_context(|| {
        format!("the file is not a grading result: its `schema` is {schema:?}, but must be {SCHEMA:?}")
    })?;
    ensure!(
        found <= supported,
        "the result has format {found}, and this program knows formats up to {supported}: use a newer release"
    );
    Ok(found)
}

/// Returns `error` without colour codes, and without the compiler's notes that a long type name was written
/// to a file. Those notes are removed because the file's name differs in every build.
fn plain_error(error: &CompileError) -> CompileError {
    let rendered = anstream::adapter::strip_str(&error.rendered).to_string();
    let rendered = rendered.split_inclusive('\n').filter(|line| !line.contains(".long-type-")).collect();
    CompileError { rendered, ..error.clone() }
}

fn points_by_part(graded: &Graded) -> Vec<Points<'_>> {
    let sealed = graded.sealed.iter();
    let mut parts: Vec<Points<'_>> =
        sealed.map(|(part, max)| Points { part, points: 0, max: *max, sealed: true }).collect();
    for test in &graded.tests {
        let part = test.info.name.split("::").next().unwrap_or_default();
        if parts.last().is_none_or(|last| last.part != part) {
            parts.push(Points { part, points: 0, max: 0, sealed: false });
        }
        if let Some(last) = parts.last_mut() {
            last.points += test.points;
            last.max += test.info.points;
        }
    }
    parts
}

fn test_entry(result: &TestResult) -> Test<'_> {
    Test {
        name: &result.info.name,
        kind: match result.info.kind {
            TestKind::Unit => "unit",
            TestKind::Simulation => "simulation",
            TestKind::Search => "search",
        },
        about: &result.info.about,
        handout: &result.info.handout,
        status: result.status,
        points: result.points,
        max: result.info.points,
        seeds: result.seeds,
        passed: result.passed,
        hash: result.hash.as_deref(),
        cost: result.cost,
        failure: result.failure.as_ref(),
        advice: &result.advice,
        died: result.died.as_deref(),
        missing: result.missing.as_ref(),
        seed: result.seed,
        plan: result.plan_file.as_ref().map(|file| file.display().to_string()),
    }
}
