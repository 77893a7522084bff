//! Advice on options that are probably mistakes: misspelled names, and values outside a sensible range.

use std::ops::RangeInclusive;

use crate::units::Unit;

/// Returns the name among `known` that `name` most likely means, if one is similar enough. Case is ignored,
/// and so is the difference between hyphens and underscores.
pub fn closest_name<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    const SIMILARITY_MIN: f64 = 0.55;
    let normalize = |name: &str| name.to_lowercase().replace('-', "_");
    // Shared letter pairs find reordered or missing words. Edit distance finds typing errors in short names.
    let similarity =
        |a: &str, b: &str| strsim::sorensen_dice(a, b).max(strsim::normalized_damerau_levenshtein(a, b));
    let scored = known.into_iter().map(|known| (similarity(&normalize(name), &normalize(known)), known));
    let best = scored.filter(|(score, _)| *score >= SIMILARITY_MIN).max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, known)| known)
}

/// The values of a numeric option that are plausible. Other values may work, so they only cause a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecommendedRange {
    /// The option's base unit: the unit of a value that is written without a suffix.
    pub unit: Unit,
    /// The option's default.
    pub default: u64,
    /// The range of values that cause no warning.
    pub range: RangeInclusive<u64>,
    /// Whether the option may also be 0, which turns its feature off. If so, 0 causes no warning, although it
    /// is outside `range`.
    pub allows_zero: bool,
}

impl RecommendedRange {
    /// Formats the option's range of plausible values, as in `1MiB to 10GiB, or 0`.
    pub fn describe(&self) -> String {
        let zero = if self.allows_zero { ", or 0" } else { "" };
        format!("{} to {}{zero}", self.unit.format(*self.range.start()), self.unit.format(*self.range.end()))
    }

    /// Returns a warning about the option `name` if `value` is not plausible.
    pub fn warning(&self, name: &str, value: u64) -> Option<String> {
        if self.range.contains(&value) || (value == 0 && self.allows_zero) {
            return None;
        }
        let hint = match self.guess_intended_value(value) {
            Some(guess) => format!("did you mean \"{guess}\"?"),
            None => format!("the default is {}", self.unit.format(self.default)),
        };
        let (value, range) = (self.unit.format(value), self.describe());
        Some(format!("{name} is {value}, outside the sensible range of {range}: {hint}"))
    }

    /// Guesses which value the user meant by the implausible `value`, assuming a mistake in the unit. Returns
    /// the guess as text with a unit, or `None` if there is no good guess.
    fn guess_intended_value(&self, value: u64) -> Option<String> {
        if self.unit == Unit::Seconds && value.is_multiple_of(1000) && self.range.contains(&(value / 1000)) {
            return Some(self.unit.format(value / 1000));
        }
        // A value such as `10s` was probably written with that unit, and `10000s` would be a strange guess.
        if self.unit.suffixes().nth(1).is_some_and(|(_, size)| value.is_multiple_of(size)) {
            return None;
        }
        let scaled =
            self.unit.suffixes().filter_map(|(suffix, size)| Some((suffix, value.checked_mul(size)?)));
        let ratio = |scaled: u64| scaled.max(self.default) / scaled.min(self.default).max(1);
        let best =
            scaled.filter(|(_, scaled)| self.range.contains(scaled)).min_by_key(|(_, scaled)| ratio(*scaled));
        best.map(|(suffix, _)| format!("{value}{suffix}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_unit_brings_the_value_closest_to_the_default() {
        let size = RecommendedRange {
            unit: Unit::Bytes,
            default: 144 << 20,
            range: 1 << 10..=1 << 40,
            allows_zero: true,
        };
        assert_eq!(
            size.warning("size", 144).unwrap(),
            "size is 144B, outside the sensible range of 1KiB to 1TiB, or 0: did you mean \"144MiB\"?"
        );
        let large = RecommendedRange { range: 1 << 20..=1 << 40, ..size.clone() };
        assert!(large.warning("size", 4 << 10).unwrap().ends_with("the default is 144MiB"));
        assert!(size.warning("size", u64::MAX).unwrap().ends_with("the default is 144MiB"));
        assert_eq!([0, 1 << 10, 1 << 40].map(|value| size.warning("size", value)), [None, None, None]);
        let time =
            RecommendedRange { unit: Unit::Seconds, default: 1800, range: 60..=86_400, allows_zero: false };
        assert!(time.warning("time", 30).unwrap().ends_with("did you mean \"30m\"?"));
        assert!(time.warning("time", 600_000).unwrap().ends_with("did you mean \"10m\"?"));
        assert!(time.warning("time", 0).unwrap().ends_with("the default is 30m"));
    }

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["addr", "path", "region_bytes_max", "region_split_bytes"];
        assert_eq!(closest_name("pth", known), Some("path"));
        assert_eq!(closest_name("Max-Region-Bytes", known), Some("region_bytes_max"));
        assert_eq!(closest_name("colour", known), None);
    }
}
