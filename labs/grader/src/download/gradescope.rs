//! Reads `submission_metadata.yml`, which names the submitters of each folder in a Gradescope export.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use yaml_rust2::{Yaml, YamlLoader};

use super::{Origin, Platform, Submitter};

/// Name of the metadata file.
pub const FILE: &str = "submission_metadata.yml";

/// Returns the submitters and the attempt order of each submission in the Gradescope export `folder`, by
/// folder name. The map is empty if the export has no metadata file.
pub fn read(folder: &Path) -> Result<BTreeMap<String, Origin>> {
    let file = folder.join(FILE);
    if !file.is_file() {
        return Ok(BTreeMap::new());
    }
    let unreadable = || format!("cannot read {FILE}: export the submissions from Gradescope again");
    let bytes = std::fs::read(&file).with_context(unreadable)?;
    let text = String::from_utf8_lossy(&bytes);
    let documents =
        YamlLoader::load_from_str(text.trim_start_matches('\u{feff}')).with_context(unreadable)?;
    let submissions = documents.first().and_then(Yaml::as_hash).with_context(unreadable)?;
    Ok(submissions.iter().map(|(name, about)| (scalar(name), origin(about))).collect())
}

fn origin(about: &Yaml) -> Origin {
    let submitter = |person: &Yaml| Submitter {
        name: scalar(&person[":name"]),
        id: scalar(&person[":sid"]),
        email: scalar(&person[":email"]),
        ..Submitter::default()
    };
    Origin {
        platform: Platform::Gradescope,
        position: seconds(&scalar(&about[":created_at"])),
        submitters: about[":submitters"].as_vec().into_iter().flatten().map(submitter).collect(),
    }
}

fn scalar(value: &Yaml) -> String {
    match value {
        Yaml::String(text) | Yaml::Real(text) => text.trim().to_owned(),
        Yaml::Integer(number) => number.to_string(),
        _ => String::new(),
    }
}

/// Converts a time such as `2026-03-01 23:59:01.123 -08:00` to seconds since an arbitrary fixed day, in UTC.
/// The result is only used to order submissions by time.
fn seconds(time: &str) -> Option<u64> {
    let field = |from: usize, to: usize| time.get(from..to)?.parse::<i64>().ok();
    let (year, month, day) = (field(0, 4)?, field(5, 7)?, field(8, 10)?);
    // Years start in March here, so that the leap day is the last day of a year.
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + day;
    let rest = time.get(19..)?;
    let zone = rest.find(['+', '-']).and_then(|at| rest[at..].replace(':', "").parse::<i16>().ok());
    let zone = i64::from(zone.unwrap_or(0));
    let minutes = (days * 24 + field(11, 13)? - zone / 100) * 60 + field(14, 16)? - zone % 100;
    u64::try_from(minutes * 60 + field(17, 19)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_compared_in_utc() {
        let utc = seconds("2028-03-01 07:30:00.5 Z").unwrap();
        assert_eq!(seconds("2028-02-29 23:30:00.123456000 -08:00"), Some(utc));
        assert_eq!(seconds("2028-03-01T13:00:01+05:30"), Some(utc + 1));
        assert_eq!(seconds("yesterday"), None);
    }
}
