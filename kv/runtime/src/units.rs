//! Parses and prints option values with units, such as `96MiB` and `10m`.
//!
//! A plain number counts the option's base unit. The arithmetic is exact: a value that is not a whole number
//! of base units is an error, and is never rounded.

use std::ops::RangeInclusive;

/// The base unit of a numeric option, which is the unit of a value that is written without a suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A size in bytes.
    Bytes,
    /// A rate in bytes per second.
    BytesPerSecond,
    /// A duration in milliseconds.
    Millis,
    /// A duration in seconds.
    Seconds,
    /// A number of raftstore ticks.
    Ticks,
    /// A number that is not a size, a rate, a duration or a number of ticks.
    Count,
}

/// Suffixes with the number of bytes or milliseconds that each stands for, in ascending order.
type Suffixes = [(&'static str, u64)];

const BINARY: &Suffixes = &[("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];
const DECIMAL: &Suffixes =
    &[("kB", 1000), ("MB", 1_000_000), ("GB", 1_000_000_000), ("TB", 1_000_000_000_000)];
const TIME_SUFFIXES: &Suffixes =
    &[("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
/// The alternative spellings of each duration suffix in [`TIME_SUFFIXES`], in the singular.
const TIME_WORDS: [&[&str]; 5] =
    [&["msec", "millisecond"], &["sec", "second"], &["min", "minute"], &["hr", "hour"], &["day"]];
const TOO_LARGE: &str = "the value is too large";
const NOT_A_NUMBER: &str = "the value is not a number";

impl Unit {
    /// Infers an option's unit from its name: for example, bytes for `region_bytes_max` and milliseconds for
    /// `balance-ms`.
    pub fn of_option(name: &str) -> Unit {
        let has_word = |word| name.split(['_', '-']).any(|part| part == word);
        match () {
            () if has_word("bytes") && has_word("second") => Unit::BytesPerSecond,
            () if has_word("bytes") => Unit::Bytes,
            () if has_word("ms") => Unit::Millis,
            () if has_word("ticks") => Unit::Ticks,
            () => Unit::Count,
        }
    }

    /// Parses `text` into a number of base units.
    ///
    /// # Errors
    /// Says what is wrong with the value, and what is accepted.
    pub fn parse(self, text: &str) -> Result<u64, String> {
        self.convert(text.trim()).map_err(|reason| format!("{reason}; expected {}", self.describe_syntax()))
    }

    /// Returns a parser for a command-line flag whose value must lie in `range`.
    pub fn parser(self, range: RangeInclusive<u64>) -> impl Fn(&str) -> Result<u64, String> + Clone {
        move |text| match self.parse(text)? {
            value if range.contains(&value) => Ok(value),
            value if value < *range.start() => {
                Err(format!("the value must be at least {}", self.format(*range.start())))
            }
            _ => Err(format!("the value must be at most {}", self.format(*range.end()))),
        }
    }

    /// Describes the values that [`Unit::parse`] accepts.
    pub fn describe_syntax(self) -> &'static str {
        match self {
            Unit::Bytes => {
                "a number of bytes, or a size such as \"96MiB\" (B, KiB, MiB, GiB, TiB, kB, MB, GB, TB)"
            }
            Unit::BytesPerSecond => "a number of bytes per second, or a rate such as \"10MiB/s\"",
            Unit::Millis => "a number of milliseconds, or a duration such as \"10m\" (ms, s, m, h, d)",
            Unit::Seconds => "a number of seconds, or a duration such as \"10m\" (s, m, h, d)",
            Unit::Ticks => "a whole number of ticks, without a unit",
            Unit::Count => "a whole number, without a unit",
        }
    }

    /// Formats `value` in the largest unit of which it is a whole number, such as `96MiB`. [`Unit::parse`]
    /// reads the result back.
    pub fn format(self, value: u64) -> String {
        let exact_suffix = self.suffixes().rev().find(|(_, size)| value > 0 && value.is_multiple_of(*size));
        exact_suffix.map_or_else(|| value.to_string(), |(suffix, size)| format!("{}{suffix}", value / size))
    }

    /// Returns the suffixes with which values of this unit are printed, smallest first, each with its
    /// multiplier. For a size in bytes, one of the pairs is `("KiB", 1024)`.
    pub fn suffixes(self) -> impl DoubleEndedIterator<Item = (String, u64)> {
        let (suffixes, tail) = match self {
            Unit::Bytes => (BINARY, ""),
            Unit::BytesPerSecond => (BINARY, "/s"),
            Unit::Millis => (TIME_SUFFIXES, ""),
            Unit::Seconds => (&TIME_SUFFIXES[1..], ""),
            Unit::Ticks | Unit::Count => (&[][..], ""),
        };
        suffixes.iter().map(move |(suffix, size)| (format!("{suffix}{tail}"), size / self.base().1))
    }

    /// Returns the words for a plain number of this unit in messages, and the unit's size in bytes or
    /// milliseconds. For example, seconds give `("number of seconds", 1000)`.
    fn base(self) -> (&'static str, u64) {
        match self {
            Unit::Bytes | Unit::BytesPerSecond => ("number of bytes", 1),
            Unit::Millis => ("number of milliseconds", 1),
            Unit::Seconds => ("number of seconds", 1000),
            Unit::Ticks | Unit::Count => ("number", 1),
        }
    }

    fn convert(self, text: &str) -> Result<u64, String> {
        if text.starts_with(['-', '\u{2212}']) {
            return Err("the value is negative".to_owned());
        }
        let text = text.strip_prefix('+').unwrap_or(text);
        let mut rest = text.strip_suffix("/s").filter(|_| self == Unit::BytesPerSecond).unwrap_or(text);
        let (mut total, mut previous) = (0u64, None);
        loop {
            let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
            let (suffix, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
            let (digits, divisor) = parse_decimal(number)?;
            let size = match suffix.trim() {
                // In some locales, `1.000` is a thousand.
                "" if number.contains('.') => {
                    return Err(format!("the value is not a whole {}", self.base().0));
                }
                "" if previous.is_none() && after.is_empty() => self.base().1,
                "" | "," | "e" | "E" => return Err(NOT_A_NUMBER.to_owned()),
                suffix => self.suffix_multiplier(suffix)?,
            };
            // Only a duration has several terms, in descending units: `1h30m`.
            if previous.is_some_and(|previous| size >= previous || time_suffix(suffix.trim()).is_none()) {
                return Err(NOT_A_NUMBER.to_owned());
            }
            let scaled = digits.checked_mul(size.into()).ok_or(TOO_LARGE)?;
            let divisor = u128::from(divisor) * u128::from(self.base().1);
            if !scaled.is_multiple_of(divisor) {
                return Err(format!("the value is not a whole {}", self.base().0));
            }
            total = u64::try_from(scaled / divisor)
                .ok()
                .and_then(|term| total.checked_add(term))
                .ok_or(TOO_LARGE)?;
            if after.is_empty() {
                return Ok(total);
            }
            (rest, previous) = (after, Some(size));
        }
    }

    /// Returns the size of the unit `suffix` in bytes or milliseconds. Fails if the suffix is unknown,
    /// ambiguous, or of the wrong kind, such as a duration where a size is expected.
    fn suffix_multiplier(self, suffix: &str) -> Result<u64, String> {
        let is_size = matches!(self, Unit::Bytes | Unit::BytesPerSecond);
        // `10m` could be minutes, MB or MiB, and `10Mb` could be megabits.
        let prefix = suffix.strip_suffix('b').filter(|prefix| prefix.starts_with(char::is_uppercase));
        let prefix = prefix.unwrap_or(suffix).to_uppercase();
        if is_size && ["K", "M", "G", "T"].contains(&prefix.as_str()) {
            return Err(format!("the unit {suffix:?} is ambiguous: write {prefix}iB or {prefix}B"));
        }
        match (self, size_suffix(suffix), time_suffix(suffix)) {
            (Unit::Bytes | Unit::BytesPerSecond, Some(bytes), _) => Ok(bytes),
            (Unit::Millis | Unit::Seconds, _, Some(ms)) => Ok(ms),
            (_, Some(_), _) => Err("the value is a size".to_owned()),
            (_, _, Some(_)) => Err("the value is a duration".to_owned()),
            _ => Err(format!("{suffix:?} is not a known unit")),
        }
    }
}

fn is_numeric(c: char) -> bool {
    c.is_ascii_digit() || c == '.' || c == '_'
}

/// Parses a decimal number into an integer and a divisor that is a power of ten. For example, `1.25` becomes
/// `(125, 100)`.
fn parse_decimal(number: &str) -> Result<(u128, u64), &'static str> {
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    if whole.len() + fraction.len() == 0 || fraction.contains('.') {
        return Err(NOT_A_NUMBER);
    }
    let divisor = 10u64.checked_pow(fraction.len() as u32).ok_or("the value has too many decimal places")?;
    Ok((format!("{whole}{fraction}").parse().map_err(|_| TOO_LARGE)?, divisor))
}

/// Returns the number of bytes that a size suffix stands for. Ignores case, and also accepts the short binary
/// suffixes of Kubernetes, such as `Mi`.
fn size_suffix(suffix: &str) -> Option<u64> {
    let matches_suffix = |name: &str| name.eq_ignore_ascii_case(suffix);
    let is_short = |name: &str| name.ends_with("iB") && matches_suffix(&name[..2]);
    let found = BINARY.iter().chain(DECIMAL).find(|(name, _)| matches_suffix(name) || is_short(name));
    found.map(|(_, bytes)| *bytes).or((matches_suffix("byte") || matches_suffix("bytes")).then_some(1))
}

/// Returns the number of milliseconds that a duration suffix stands for. The suffix must be in lower case,
/// because `M` could mean months.
fn time_suffix(suffix: &str) -> Option<u64> {
    let singular = suffix.strip_suffix('s').unwrap_or(suffix);
    let found = TIME_SUFFIXES
        .iter()
        .zip(TIME_WORDS)
        .find(|((name, _), words)| *name == suffix || words.contains(&singular));
    found.map(|((_, ms), _)| *ms)
}

#[cfg(test)]
mod tests {
    use super::Unit::{self, Bytes, BytesPerSecond, Count, Millis, Seconds, Ticks};

    #[test]
    fn values_are_converted_exactly() {
        for (unit, text, expected) in [
            (Bytes, "144", 144),
            (Bytes, "96MiB", 96 << 20),
            (Bytes, " 96 mib ", 96 << 20),
            (Bytes, "96\u{a0}Mi", 96 << 20),
            (Bytes, "1.5GB", 1_500_000_000),
            (Bytes, "0.5KiB", 512),
            (Bytes, "1_000 bytes", 1000),
            (Bytes, "18446744073709551615", u64::MAX),
            (BytesPerSecond, "10MB/s", 10_000_000),
            (BytesPerSecond, "1MiB", 1 << 20),
            (Millis, "500ms", 500),
            (Millis, "10m", 600_000),
            (Millis, "1.001s", 1001),
            (Millis, "1h 30 minutes", 5_400_000),
            (Seconds, "+30", 30),
            (Seconds, "2000ms", 2),
            (Seconds, "1.5d", 129_600),
            (Ticks, "10", 10),
        ] {
            assert_eq!(unit.parse(text), Ok(expected), "{text}");
            assert_eq!(unit.parse(&unit.format(expected)), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_name_the_mistake_and_the_accepted_values() {
        for (unit, text, expected) in [
            (Bytes, "10m", "ambiguous: write MiB or MB"),
            (Bytes, "1G", "ambiguous"),
            (BytesPerSecond, "100Mb/s", "ambiguous"),
            (Bytes, "10s", "the value is a duration"),
            (Bytes, "1MiB/s", "not a known unit"),
            (Bytes, "0.1KiB", "not a whole number of bytes"),
            (Bytes, "16777216TiB", "too large"),
            (Bytes, &"9".repeat(50), "too large"),
            (Bytes, "-1MiB", "negative"),
            (Bytes, "1,5GB", "not a number"),
            (Bytes, "1 000", "not a number"),
            (Bytes, "1.2.3MB", "not a number"),
            (Bytes, "1GiB512MiB", "not a number"),
            (Bytes, "MiB", "not a number"),
            (Bytes, "", "not a number"),
            (Millis, "96MiB", "the value is a size"),
            (Millis, "0.5ms", "not a whole number of milliseconds"),
            (Millis, "1M", "not a known unit"),
            (Millis, "1h30", "not a number"),
            (Millis, "1s1h", "not a number"),
            (Seconds, "500ms", "not a whole number of seconds"),
            (Ticks, "2s", "the value is a duration"),
            (Count, "4KiB", "the value is a size"),
            (Count, "1.000", "not a whole number"),
        ] {
            let error = unit.parse(text).unwrap_err();
            assert!(error.contains(expected) && error.ends_with(unit.describe_syntax()), "{text}: {error}");
        }
    }

    #[test]
    fn option_name_determines_its_unit() {
        let names =
            ["region_bytes_max", "x_bytes_per_second", "reconnect_ms_max", "balance-ms", "gc_ticks", "items"];
        assert_eq!(names.map(Unit::of_option), [Bytes, BytesPerSecond, Millis, Millis, Ticks, Count]);
    }

    #[test]
    fn a_flag_reports_its_bounds_with_units() {
        let parse = Seconds.parser(5..=3600);
        assert_eq!(parse("1h"), Ok(3600));
        assert_eq!(parse("4"), Err("the value must be at least 5s".to_owned()));
        assert_eq!(parse("2h"), Err("the value must be at most 1h".to_owned()));
    }
}
