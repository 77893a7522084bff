//! Reads `submission_metadata.yml`, which names the submitters of each folder in a Gradescope export.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use yaml_rust2::{Yaml, YamlLoader};

use super::{Origin, Platform, Submitter};
use crate::sources::time::Time;

/// Name of the metadata file.
pub const FILE: &str = "submission_metadata.yml";
/// The difference between [`Time::seconds`] and the positions in stored gradebooks, which count from the end
/// of February of the year 0.
const EPOCH_SECONDS: i64 = 59 * 24 * 60 * 60;

/// Returns the submitters and the time of each submission in the Gradescope export `folder`, by
/// folder name. The map is empty if the export has no metadata file.
pub fn read(folder: &Path) -> Result<BTreeMap<String, (Origin, Option<Time>)>> {
    let file = folder.join(FILE);
    if !crate::files::exists(&file)? || !file.metadata()?.is_file() {
        return Ok(BTreeMap::new());
    }
    let unreadable = || format!("cannot read {FILE}: export the submissions from Gradescope again");
    let bytes = std::fs::read(&file).with_context(unreadable)?;
    let text = encoding_rs::UTF_8.decode(&bytes).0;
    let documents = YamlLoader::load_from_str(&text).with_context(unreadable)?;
    let submissions = documents.first().and_then(Yaml::as_hash).with_context(unreadable)?;
    Ok(submissions.iter().map(|(name, metadata)| (yaml_scalar(name), parse_origin(metadata))).collect())
}

fn parse_origin(metadata: &Yaml) -> (Origin, Option<Time>) {
    let submitter = |person: &Yaml| Submitter {
        name: yaml_scalar(&person[":name"]),
        id: yaml_scalar(&person[":sid"]),
        email: yaml_scalar(&person[":email"]),
        ..Submitter::default()
    };
    let time = Time::parse(&yaml_scalar(&metadata[":created_at"])).ok();
    let origin = Origin {
        platform: Platform::Gradescope,
        position: time.and_then(|time| u64::try_from(time.seconds() - EPOCH_SECONDS).ok()),
        submitters: metadata[":submitters"].as_vec().into_iter().flatten().map(submitter).collect(),
    };
    (origin, time)
}

fn yaml_scalar(value: &Yaml) -> String {
    match value {
        Yaml::String(text) | Yaml::Real(text) => text.trim().to_owned(),
        Yaml::Integer(number) => number.to_string(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn submission_order_keys_match_those_in_stored_gradebooks() {
        let metadata =
            YamlLoader::load_from_str(":created_at: 2028-02-29 23:30:00.123456000 -08:00").unwrap();
        // The 1st of March 2028 is day 740,713, and the time is 07:30 UTC.
        assert_eq!(parse_origin(&metadata[0]).0.position, Some((740_713 * 24 + 7) * 3600 + 1800));
    }
}
