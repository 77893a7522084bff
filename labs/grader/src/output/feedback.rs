//! Writes a feedback page for each student, and packs the pages for upload to Moodle, Canvas or Brightspace.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::handout;
use course::tree::{Content, Files};
use labs::report::text::count;
use maud::{DOCTYPE, Html, html};

use super::class_page::POLICY;
use crate::class::cells::{Cell, Column};
use crate::class::scores::{Class, Row, number};
use crate::files::put;
use crate::results::report::{Report, Status, Test};
use crate::sources::download::names::{self, Site};

/// The folder below the output folder that holds the feedback.
const FOLDER: &str = "feedback";

const CSS: &str = ":root { color-scheme: light dark } \
                   body { font: 15px/1.45 system-ui, sans-serif; max-width: 60rem; margin: auto; padding: 1rem } \
                   h1 { font-size: 1.4rem } h3 { font-size: 1rem } h1, h3, p, pre, code { overflow-wrap: anywhere } \
                   table { border-collapse: collapse } \
                   th, td { text-align: left; vertical-align: top; padding: .2rem .6rem; border-bottom: 1px solid #8886 } \
                   pre { white-space: pre-wrap; background: #8882; padding: .6rem } \
                   @media (max-width: 600px) { pre { font-size: 12px } }";

/// Writes the feedback for the assignment with the index `target` below `out`. Returns the path of each student's page
/// from `out`. A student whose points are not known yet gets none.
pub fn write_feedback(out: &Path, class: &Class, target: usize) -> Result<Vec<Option<String>>> {
    let (scores, sheet) = (&class.scores, &class.scores.targets[target]);
    let relative_folder = format!("{FOLDER}/{}", sheet.target.replace(['/', '.'], "_"));
    let folder = out.join(&relative_folder);
    clear(&folder, &sheet.target).with_context(|| format!("cannot write to {}", folder.display()))?;
    let columns: Vec<usize> =
        (0..class.columns.len()).filter(|n| class.columns[*n].targets.contains(&target)).collect();
    let (mut used, mut files) = (BTreeSet::new(), Vec::new());
    let mut uploads = BTreeMap::<_, Vec<Option<String>>>::new();
    for (n, (title, counted)) in distinct_titles(&scores.rows).into_iter().zip(&sheet.counted).enumerate() {
        let cells =
            Vec::from_iter(columns.iter().map(|column| (&class.columns[*column], &class.cells[n][*column])));
        let report = counted.and_then(|entry| sheet.entries[entry].grade()).map(|(_, report)| report);
        let is_final = !cells.is_empty() && cells.iter().all(|(_, cell)| cell.final_points.is_some());
        let page = is_final
            .then(|| render_page(&format!("{}: {title}", sheet.target), &render_points(&cells), report));
        let name = file_stem(&title);
        // Some file systems ignore case.
        let name = if used.insert(name.to_lowercase()) { name } else { format!("{name}-{}", n + 1) };
        let file = format!("{relative_folder}/{}.html", names::shorten(&name));
        page.iter().try_for_each(|page| put(&out.join(&file), page))?;
        files.push(is_final.then_some(file));
        if let Some(entry) = counted {
            uploads.entry(*entry).or_default().push(page);
        }
    }
    write_archives(&folder, class, target, uploads)?;
    Ok(files)
}

/// Returns the name of each student. Namesakes also get an id, so that neither is sent the other's page.
fn distinct_titles(rows: &[Row]) -> Vec<String> {
    let key = |row: &Row| file_stem(row.student.title()).to_lowercase();
    let mut counts = BTreeMap::<String, usize>::new();
    rows.iter().for_each(|row| *counts.entry(key(row)).or_default() += 1);
    let title = |row: &Row| match (row.student.title(), row.student.shown_id()) {
        (title, id) if counts[&key(row)] > 1 && !id.is_empty() => format!("{title}, {id}"),
        (title, _) => title.to_owned(),
    };
    rows.iter().map(title).collect()
}

/// Writes the archive for each platform into `folder`. `uploads` has the students' pages for each submission.
fn write_archives(
    folder: &Path,
    class: &Class,
    target: usize,
    uploads: BTreeMap<usize, Vec<Option<String>>>,
) -> Result<()> {
    let sheet = &class.scores.targets[target];
    let mut archives = BTreeMap::<Site, Files>::new();
    for (entry, mut pages) in uploads {
        let Some((site, path)) = &class.uploads[target][entry] else { continue };
        let report = sheet.entries[entry].grade().map(|(_, report)| report);
        // All members of a team may see its upload, which must not show one member's extension or override.
        let shared =
            html! { p { "These are the team's results, without late penalties and individual changes." } };
        let for_team =
            || pages.iter().any(Option::is_some).then(|| render_page(&sheet.target, &shared, report));
        let Some(page) = (if pages.len() > 1 { for_team() } else { pages.pop().flatten() }) else { continue };
        let mut content = Content::new(page);
        if path.ends_with(".zip") {
            content = Content::new(handout::zip(&Files::from([("feedback.html".into(), content)]))?);
        }
        archives.entry(*site).or_default().insert(PathBuf::from(path), content);
    }
    archives.iter().try_for_each(|(site, files)| {
        let file = folder.join(archive_name(*site));
        std::fs::write(&file, handout::zip(files)?)
            .with_context(|| format!("cannot write {}", file.display()))
    })
}

fn file_stem(student: &str) -> String {
    student.chars().map(|c| if c.is_alphanumeric() { c } else { '_' }).collect()
}

fn archive_name(site: Site) -> String {
    format!("{site:?}.zip").to_lowercase()
}

/// Creates `folder`, or deletes the pages and archives for `target` in it, which may be outdated. Other files
/// stay.
fn clear(folder: &Path, target: &str) -> std::io::Result<()> {
    std::fs::create_dir_all(folder)?;
    let archives = [Site::Canvas, Site::Moodle, Site::Brightspace].map(archive_name);
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_generated = match name.strip_suffix(".html") {
            Some(stem) => is_page(stem, &String::from_utf8_lossy(&std::fs::read(entry.path())?), target),
            None => archives.contains(&name),
        };
        if is_generated {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Returns whether `html` is a student's page for `target`, and `stem` the file name that the grader gives to
/// that page.
fn is_page(stem: &str, html: &str, target: &str) -> bool {
    let title =
        html.split_once(&format!("<title>{target}: ")).and_then(|(_, rest)| rest.split_once("</title>"));
    let Some((escaped, _)) = title else { return false };
    let name = file_stem(
        &["&lt;", "&gt;", "&quot;", "&amp;"]
            .iter()
            .fold(escaped.to_owned(), |text, entity| text.replace(entity, "_")),
    );
    let row = stem.rsplit_once('-').map(|(_, row)| row).filter(|row| row.parse::<usize>().is_ok());
    stem == names::shorten(&row.map_or(name.clone(), |row| format!("{name}-{row}")))
}

fn render_page(title: &str, points: &Html, report: Option<&Report>) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                title { (title) }
                style { (Html::from_already_escaped_const(CSS)) }
            }
            body {
                h1 { (title) }
                (points)
                @if let Some(report) = report { (render_tests(report)) } @else { p { "No submission was graded." } }
            }
        }
    };
    page.into_string()
}

fn render_points(cells: &[(&Column, &Cell)]) -> Html {
    html! {
        table {
            tr { th { "part" } th { "raw points" } th { "penalty" } th { "result" } }
            @for (column, cell) in cells { tr {
                td { (column.part) } td { (number(cell.raw_points)) } td { (number(cell.penalty)) }
                td { strong { (cell.result("excused")) } @if !cell.is_excused { " of " (column.weight) } }
            } }
        }
        @for (column, cell) in cells {
            @if let Some(adjustment) = &cell.adjustment { p { (column.part) ": " (adjustment) } }
            @if let Some(commit) = &cell.commit { p { (column.part) " was graded at " (commit.description) "." } }
        }
    }
}

/// Renders the tests of `report`: first the failures with their explanations, then the unwritten code, then the rest.
fn render_tests(report: &Report) -> Html {
    let (passed, mut failed): (Vec<_>, Vec<_>) =
        report.tests.iter().partition(|test| test.status == Status::Passed);
    let mut unwritten = BTreeMap::<String, Vec<&Test>>::new();
    for test in failed.extract_if(.., |test| test.status == Status::NotImplemented) {
        unwritten.entry(test.reason()).or_default().push(test);
    }
    html! {
        h2 { "Tests: " (report.points) " of " (report.max) " test points" }
        @if !report.caveat().is_empty() { p { strong { (report.caveat()) } } }
        @if !report.notes.is_empty() { pre { (report.remarks()) } }
        @if !report.errors.is_empty() {
            p { "No tests were run, for this reason:" }
            pre { (report.refusal()) }
        }
        @for test in failed {
            h3 { (test.points) "/" (test.max) " " code { (test.name) } }
            p { (test.about) }
            pre { (test.explanation(report.base)) }
        }
        @for (reason, tests) in unwritten {
            h3 { (reason) }
            details {
                summary { (count(tests.len(), "test needs", "tests need")) " this function" }
                (render_list(&tests))
            }
        }
        @if !passed.is_empty() { h2 { "Passed" } (render_list(&passed)) }
    }
}

fn render_list(tests: &[&Test]) -> Html {
    html! {
        table { @for test in tests { tr {
            td { (test.points) "/" (test.max) } td { code { (test.name) } br; (test.about) }
        } } }
    }
}
