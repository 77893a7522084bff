//! The command line of Rust's own test harness, which cargo, nextest and editors use.

/// The options that have a value. The value is not a filter.
const WITH_VALUE: [&str; 7] =
    ["--skip", "--format", "--color", "--logfile", "--test-threads", "--shuffle-seed", "-Z"];

/// The arguments that matter to the graded tests. Others, such as `--nocapture`, are accepted without effect.
#[derive(Clone, Default)]
pub struct Arguments {
    pub filters: Vec<String>,
    skipped: Vec<String>,
    flags: Vec<String>,
    pub format: String,
}

impl Arguments {
    pub fn parse(mut words: impl Iterator<Item = String>) -> Arguments {
        let mut arguments = Arguments::default();
        while let Some(word) = words.next() {
            let (option, value) = match word.split_once('=') {
                _ if WITH_VALUE.contains(&word.as_str()) => (word.as_str(), words.next()),
                Some((option, value)) => (option, Some(value.to_owned())),
                None => (word.as_str(), None),
            };
            match option {
                "--skip" => arguments.skipped.extend(value),
                "--format" => arguments.format = value.unwrap_or_default(),
                _ if word.starts_with('-') => arguments.flags.push(word),
                _ => arguments.filters.push(word),
            }
        }
        arguments
    }

    /// Returns these arguments with `filter` as their only filter.
    pub fn with_only(&self, filter: &str) -> Arguments {
        Arguments { filters: vec![filter.to_owned()], ..self.clone() }
    }

    pub fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|given| given == flag)
    }

    /// Returns whether the filters and `--skip` select the test that has these `names`.
    pub fn selects(&self, names: &[String]) -> bool {
        let is_exact = self.has("--exact");
        let matches = |text: &String| {
            names.iter().any(|name| if is_exact { name == text } else { name.contains(text) })
        };
        (self.filters.is_empty() || self.filters.iter().any(matches)) && !self.skipped.iter().any(matches)
    }
}
