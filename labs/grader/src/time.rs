//! Parses the dates and times in instructors' files and in platforms' exports, and compares them.

use std::cmp::Ordering;
use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use jiff::civil::{Date, DateTime};
use jiff::tz::{Offset, TimeZone};
use serde::{Deserialize, Serialize};

/// The names of each month in English, German, French, Spanish, Italian, Portuguese and Dutch, without
/// accents.
const MONTHS: [&str; 12] = [
    "january januar janner janvier enero gennaio janeiro januari",
    "february februar fevrier febrero febbraio fevereiro februari",
    "march marz mars marzo marco maart mrz mrt",
    "april avril abril aprile",
    "may mai mayo maggio maio mei",
    "june juni juin junio giugno junho",
    "july juli juillet julio luglio julho",
    "august aout agosto augustus",
    "september septembre septiembre settembre setembro",
    "october oktober octobre octubre ottobre outubro",
    "november novembre noviembre novembro",
    "december dezember decembre diciembre dicembre dezembro",
];
/// Words that may appear between the numbers, and mean nothing.
const FILLERS: [&str; 19] = [
    "t", "h", "at", "of", "st", "nd", "rd", "th", "um", "uhr", "a", "er", "de", "las", "as", "om", "nian",
    "yue", "ri",
];

/// A date and a time of day. Without an offset from UTC, it is in the course's time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Time {
    civil: DateTime,
    offset: Option<Offset>,
}

impl Time {
    /// Parses the time of a submission, which must include the time of day.
    pub fn parse(text: &str) -> Result<Time> {
        let (time, has_clock) = parse(text).with_context(|| parse_error_message(text))?;
        ensure!(has_clock, "`{text}` has no time of day: write it as in 2026-10-05 14:30");
        Ok(time)
    }

    /// Parses a deadline. A date alone means the end of that day.
    pub fn parse_deadline(text: &str) -> Result<Time> {
        let (time, _) = parse(text).with_context(|| parse_error_message(text))?;
        // Spreadsheets add this time to a date that had none.
        ensure!(
            time.civil.time() != jiff::civil::Time::midnight(),
            "`{text}` may mean the start or the end of that day: write 23:59 of the last day that is on time"
        );
        Ok(time)
    }

    /// Returns whether this time has passed. If its time zone is unknown, it must have passed in all of them.
    pub fn has_passed(self, zone: Option<&TimeZone>) -> bool {
        let now = Time { civil: Offset::UTC.to_datetime(jiff::Timestamp::now()), offset: Some(Offset::UTC) };
        let last_zone = TimeZone::fixed(Offset::constant(-12));
        self.compare(now, zone.or(Some(&last_zone))) == Some(Ordering::Less)
    }

    /// Returns this time `days` calendar days later.
    pub fn plus_days(self, days: u16) -> Time {
        Time { civil: self.civil.saturating_add(jiff::Span::new().days(days)), ..self }
    }

    /// Returns a number that orders the times of one time zone.
    pub fn seconds(self) -> i64 {
        self.civil.duration_since(DateTime::ZERO).as_secs() - self.offset.map_or(0, Offset::seconds) as i64
    }

    /// Compares two times. Returns `None` if only one has an offset, and the course's `zone` is unknown.
    pub fn compare(self, other: Time, zone: Option<&TimeZone>) -> Option<Ordering> {
        let [one, other] = comparable_seconds([self, other], zone)?;
        Some(one.cmp(&other))
    }

    /// Returns the number of days, rounded up, by which this time is after the minute `due`. Returns `None`
    /// if [`Time::compare`] does.
    pub fn days_after(self, due: Time, zone: Option<&TimeZone>) -> Option<u32> {
        let [time, due] = comparable_seconds([self, due], zone)?.map(|seconds| seconds.div_euclid(60));
        Some(u32::try_from((time - due).max(0)).unwrap_or(u32::MAX).div_ceil(24 * 60))
    }
}

/// Returns both times as seconds on one clock.
fn comparable_seconds(times: [Time; 2], zone: Option<&TimeZone>) -> Option<[i64; 2]> {
    if times[0].offset.is_some() == times[1].offset.is_some() {
        return Some(times.map(Time::seconds));
    }
    let local = |time: Time| match time.offset {
        Some(offset) => {
            let civil = zone?.to_datetime(offset.to_timestamp(time.civil).ok()?);
            Some(Time { civil, offset: None }.seconds())
        }
        None => Some(time.seconds()),
    };
    Some([local(times[0])?, local(times[1])?])
}

fn parse_error_message(text: &str) -> String {
    format!("cannot read the time `{text}` (write it as in 2026-10-05 23:59)")
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.civil.strftime("%Y-%m-%d %H:%M:%S"))?;
        let Some(minutes) = self.offset.map(|offset| offset.seconds() / 60) else { return Ok(()) };
        write!(
            f,
            " {}{:02}:{:02}",
            if minutes < 0 { '-' } else { '+' },
            minutes.abs() / 60,
            minutes.abs() % 60
        )
    }
}

impl From<Time> for String {
    fn from(time: Time) -> String {
        time.to_string()
    }
}

impl TryFrom<String> for Time {
    type Error = anyhow::Error;

    fn try_from(text: String) -> Result<Time> {
        Time::parse(&text)
    }
}

/// A run of digits or of letters, with the punctuation before it.
struct Token<'a> {
    separator: &'a str,
    text: &'a str,
}

impl Token<'_> {
    fn is_number(&self) -> bool {
        self.text.starts_with(|c: char| c.is_ascii_digit())
    }
}

fn tokenize(mut text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    while let Some(start) = text.find(|c: char| c.is_ascii_alphanumeric()) {
        let (before, rest) = text.split_at(start);
        let is_number = rest.starts_with(|c: char| c.is_ascii_digit());
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() || c.is_ascii_digit() != is_number);
        let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
        tokens.push(Token { separator: before, text: word });
        text = rest;
    }
    tokens
}

/// Parses a date with an optional time of day and offset. Also returns whether it had a time of day.
fn parse(text: &str) -> Result<(Time, bool)> {
    let text = deunicode::deunicode(text).to_lowercase().replace("a.m", "am").replace("p.m", "pm");
    let mut tokens = tokenize(&text).into_iter();
    let (mut numbers, mut month) = (Vec::new(), None);
    while numbers.len() + usize::from(month.is_some()) < 3 {
        let token = tokens.next().context("it needs a year, a month and a day")?;
        let is_it =
            |names: &&str| token.text.len() > 2 && names.split(' ').any(|m| m.starts_with(token.text));
        if token.is_number() {
            numbers.push(token);
        } else if let Some(index) = MONTHS.iter().position(is_it) {
            month = Some(index as i8 + 1);
        } else {
            // The words before the date name the day of the week.
            ensure!(numbers.is_empty() || FILLERS.contains(&token.text), "`{}` is not a month", token.text);
        }
    }
    let date = parse_date(&numbers, month)?;
    let (clock, offset) = parse_time_of_day(tokens)?;
    let civil = date.to_datetime(clock.unwrap_or(jiff::civil::time(23, 59, 0, 0)));
    Ok((Time { civil, offset }, clock.is_some()))
}

fn parse_date(numbers: &[Token<'_>], month: Option<i8>) -> Result<Date> {
    let small = |token: &Token<'_>| token.text.parse::<i8>().ok().context("a day or month is out of range");
    let is_year = |token: &Token<'_>| token.text.len() == 4;
    let (year, month, day) = match (numbers, month) {
        ([year, day], Some(month)) | ([day, year], Some(month)) if is_year(year) => {
            (year, month, small(day)?)
        }
        ([year, month, day], None) if is_year(year) => (year, small(month)?, small(day)?),
        ([first, second, year], None) if is_year(year) => match (small(first)?, small(second)?) {
            (day, month) if second.separator.starts_with('.') || day > 12 || day == month => {
                (year, month, day)
            }
            (month, day) if day > 12 => (year, month, day),
            _ => bail!("either the day or the month may come first"),
        },
        _ => bail!("it needs a year with four digits"),
    };
    Date::new(year.text.parse()?, month, day).ok().context("there is no such day")
}

/// Parses the time of day and the offset from UTC that follow a date.
fn parse_time_of_day<'a>(
    tokens: impl Iterator<Item = Token<'a>>,
) -> Result<(Option<jiff::civil::Time>, Option<Offset>)> {
    let (mut fields, mut half, mut zone) = (Vec::<&str>::new(), None, None::<(i32, String)>);
    for token in tokens {
        let sign = token.separator.chars().last().filter(|sign| "+-".contains(*sign) && !fields.is_empty());
        match (token.text, &mut zone) {
            ("am" | "pm", _) => half = Some(token.text),
            ("z" | "utc" | "gmt", _) => zone = zone.or(Some((1, String::new()))),
            (word, _) if !token.is_number() => ensure!(
                FILLERS.contains(&word),
                "`{word}` is not understood; for a time zone, write an offset such as +02:00"
            ),
            (digits, _) if sign.is_some() => {
                zone = Some((if sign == Some('-') { -1 } else { 1 }, digits.into()))
            }
            (minutes, Some((_, digits))) => digits.push_str(minutes),
            // Brightspace leaves out the colon, which file names cannot contain.
            (digits, None) if fields.is_empty() && (3..=4).contains(&digits.len()) => {
                fields.extend(<[&str; 2]>::from(digits.split_at(digits.len() - 2)));
            }
            (digits, None) => fields.push(digits),
        }
    }
    let offset = zone.map(|(sign, digits)| {
        let number: i32 = if digits.is_empty() { 0 } else { digits.parse::<i16>().ok()?.into() };
        let minutes = if digits.len() > 2 { number / 100 * 60 + number % 100 } else { number * 60 };
        Offset::from_seconds(sign * minutes * 60).ok()
    });
    let offset = offset.map(|offset| offset.context("the offset from UTC is out of range")).transpose()?;
    if fields.is_empty() {
        return Ok((None, offset));
    }
    let field = |n: usize| fields.get(n).map_or(Some(0), |field| field.parse::<i8>().ok());
    let hour = field(0).and_then(|hour| match half {
        Some(half) => (hour <= 12).then_some(hour % 12 + if half == "pm" { 12 } else { 0 }),
        None => Some(hour),
    });
    let time = (|| jiff::civil::Time::new(hour?, field(1)?, field(2)?, 0).ok())();
    Ok((Some(time.context("there is no such time of day")?), offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_gives_the_same_time() {
        for text in [
            "2026-10-25 23:59",
            "2026/10/25T23:59:00.000",
            "25.10.2026 23:59 Uhr",
            "25/10/2026 23:59",
            "10/25/2026 11:59:00 PM",
            "25-Oct-2026 11.59 p.m.",
            "October 25th, 2026 at 11:59pm",
            "Oct 25, 2026 1159 PM",
            "Sunday, 25 October 2026, 11:59 PM",
            "Sonntag, 25. Oktober 2026, 23:59",
            "dimanche 25 octobre 2026, 23h59",
            "domingo, 25 de octubre de 2026, 23:59",
            "2026年10月25日 23:59",
            "2026-10-25",
        ] {
            assert_eq!(Time::parse_deadline(text).expect(text).to_string(), "2026-10-25 23:59:00", "{text}");
        }
        assert_eq!(Time::parse("Oct 5, 2026 1205 AM").unwrap().to_string(), "2026-10-05 00:05:00");
    }

    #[test]
    fn an_ambiguous_time_is_not_guessed() {
        for (text, cause) in [
            ("10/05/2026 23:59", "day or the month"),
            ("25.10.26", "four digits"),
            ("46320.999", "a year, a month and a day"),
            ("2026-10-25 23:59 EST", "`est`"),
            ("2026-10-25 00:00:00", "start or the end"),
            ("2026-02-30", "no such day"),
            ("2026-10-25 24:00", "no such time"),
        ] {
            let error = format!("{:#}", Time::parse_deadline(text).unwrap_err());
            assert!(error.contains(cause) && error.contains(text), "{error}");
        }
    }

    #[test]
    fn lateness_is_counted_in_started_days_of_one_time_zone() {
        let (due, zone) = (Time::parse("2028-02-28 23:59").unwrap(), TimeZone::fixed(Offset::constant(-8)));
        let days = |text, zone| Time::parse(text).unwrap().days_after(due, zone);
        assert_eq!(days("2028-02-28 23:59:59", None), Some(0));
        assert_eq!(days("2028-02-29 00:00", None), Some(1));
        assert_eq!(days("2028-03-01 00:00", None), Some(2));
        assert_eq!(days("2028-02-29T07:59:30Z", None), None);
        assert_eq!(days("2028-02-29T07:59:30Z", Some(&zone)), Some(0));
        assert_eq!(days("2028-02-29 13:30:00.5 +05:30", Some(&zone)), Some(1));
        let time = Time::parse("2028-02-29 23:30:00.123456000 -03:30").unwrap();
        assert_eq!(Time::parse(&time.to_string()).unwrap(), time);
    }
}
