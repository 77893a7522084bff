//! Parses the dates and times in instructors' files and in platforms' exports, and compares them.

use std::cmp::Ordering;
use std::fmt;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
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
const FILLER_WORDS: [&str; 19] = [
    "t", "h", "at", "of", "st", "nd", "rd", "th", "um", "uhr", "a", "er", "de", "las", "as", "om", "nian",
    "yue", "ri",
];

const DAY_MINUTES: i64 = 24 * 60;

/// The order of the numbers in a date such as `10/5/2026`.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DateOrder {
    /// `5/10` is 5 October.
    DayMonth,
    /// `10/5` is 5 October.
    MonthDay,
}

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
        Time::parse_in_order(text, None)
    }

    /// Does what [`Time::parse`] does, and reads an ambiguous date in `order`.
    pub fn parse_in_order(text: &str, order: Option<DateOrder>) -> Result<Time> {
        let (time, has_clock) = parse(text, order).with_context(|| parse_error_message(text))?;
        ensure!(has_clock, "`{text}` has no time of day: write it as in 2026-10-05 14:30");
        Ok(time)
    }

    /// Parses a deadline. A date alone means the end of that day.
    pub fn parse_deadline(text: &str, order: Option<DateOrder>) -> Result<Time> {
        let (time, _) = parse(text, order).with_context(|| parse_error_message(text))?;
        // Spreadsheets add this time to a date that had none.
        ensure!(
            time.civil.time() != jiff::civil::Time::midnight(),
            "`{text}` may mean the start or the end of that day: write 23:59 of the last day that is on time"
        );
        Ok(time)
    }

    /// Returns the current time. The simulation of a term sets it with `TINYKV_TEST_TIME`, in seconds since 1970.
    pub fn now() -> Time {
        let simulated = std::env::var("TINYKV_TEST_TIME").ok().and_then(|seconds| seconds.parse().ok());
        simulated
            .and_then(Time::from_unix_seconds)
            .unwrap_or_else(|| Time::at(Timestamp::now(), &TimeZone::UTC))
    }

    /// Returns the time that is `seconds` after the start of 1970, if its year has four digits.
    pub fn from_unix_seconds(seconds: i64) -> Option<Time> {
        Some(Time::at(Timestamp::from_second(seconds).ok()?, &TimeZone::UTC))
    }

    /// Returns the modification time of `file`.
    pub fn of_file(file: &Path) -> Option<Time> {
        let modified = Timestamp::try_from(file.metadata().ok()?.modified().ok()?).ok()?;
        Some(Time::at(modified.min(Timestamp::now()), &TimeZone::UTC))
    }

    fn at(instant: Timestamp, zone: &TimeZone) -> Time {
        Time { civil: zone.to_datetime(instant), offset: Some(zone.to_offset(instant)) }
    }

    /// Returns the same moment with the clock and the offset of `zone`, if that is known.
    pub fn in_zone(self, zone: Option<&TimeZone>) -> Time {
        let Some(zone) = zone else { return self };
        let instant = match self.offset {
            Some(offset) => offset.to_timestamp(self.civil).ok(),
            None => zone.to_timestamp(self.civil).ok(),
        };
        instant.map_or(self, |instant| Time::at(instant, zone))
    }

    /// Returns the time at which the clocks of `zone` show the same time of day, `days` days later.
    pub fn plus_days(self, days: u32, zone: Option<&TimeZone>) -> Time {
        let Time { civil, offset } = self.in_zone(zone);
        let civil = civil.saturating_add(jiff::Span::new().days(days.min(u16::MAX.into())));
        Time { civil, offset: offset.filter(|_| zone.is_none() || days == 0) }.in_zone(zone)
    }

    /// Returns the time one minute later.
    pub fn next_minute(self) -> Time {
        self.plus_minutes(1)
    }

    /// Returns the time that is `minutes` later.
    pub fn plus_minutes(self, minutes: i64) -> Time {
        Time { civil: self.civil.saturating_add(jiff::Span::new().minutes(minutes)), ..self }
    }

    /// Returns the number of seconds since the start of 1970.
    pub fn unix_seconds(self) -> i64 {
        self.seconds() - Time::at(Timestamp::UNIX_EPOCH, &TimeZone::UTC).seconds()
    }

    /// Returns [`Time::seconds`] in whole minutes.
    pub fn minutes(self) -> i64 {
        self.seconds().div_euclid(60)
    }

    /// Returns a number that orders the times of one time zone.
    pub fn seconds(self) -> i64 {
        self.civil.duration_since(DateTime::ZERO).as_secs() - self.offset.map_or(0, Offset::seconds) as i64
    }

    /// Compares two times. Returns `None` if only one has an offset, and the course's `zone` is unknown.
    pub fn compare(self, right: Time, zone: Option<&TimeZone>) -> Option<Ordering> {
        let [left, right] = [self, right].map(|time| time.in_zone(zone));
        (left.offset.is_some() == right.offset.is_some()).then(|| left.seconds().cmp(&right.seconds()))
    }

    /// Returns the number of calendar days, rounded up, by which this time is after the minute `due`. Returns
    /// `None` if that depends on the course's `zone`, which is unknown.
    pub fn days_after(self, due: Time, zone: Option<&TimeZone>) -> Option<u32> {
        self.compare(due, zone)?;
        let minutes = self.in_zone(zone).minutes();
        let minutes_late = minutes - due.in_zone(zone).minutes();
        // A day on which the clocks change is an hour longer or shorter.
        let min_days = u32::try_from((minutes_late + 60).max(0) / DAY_MINUTES).unwrap_or(u32::MAX);
        let days =
            |zone: Option<&TimeZone>| min_days + u32::from(minutes > due.plus_days(min_days, zone).minutes());
        let is_near_day_boundary = min_days > 0 && (minutes_late + 60) % DAY_MINUTES <= 120;
        let is_uncertain = zone.is_none()
            && due.offset.is_some()
            && is_near_day_boundary
            && due.possible_zones().any(|zone| days(Some(&zone)) != days(None));
        (!is_uncertain).then(|| days(zone))
    }

    /// Returns whether this time is more than `days` days after the minute `due`. If the course's `zone` is
    /// unknown, that must hold in all time zones.
    pub fn is_past(self, due: Time, days: u32, zone: Option<&TimeZone>) -> bool {
        let least_late = TimeZone::fixed(Offset::constant(if self.offset.is_some() { -12 } else { 14 }));
        let is_mixed = self.offset.is_some() != due.offset.is_some();
        self.days_after(due, zone.or(is_mixed.then_some(&least_late))).map_or_else(
            || self.minutes() > due.plus_days(days, None).minutes() + 60,
            |late_days| late_days > days,
        )
    }

    /// Returns the time zones in which a person may have written this time. UTC is used in all of them.
    fn possible_zones(self) -> impl Iterator<Item = TimeZone> {
        let zones = jiff::tz::db().available().filter_map(|name| TimeZone::get(name.as_str()).ok());
        zones.filter(move |zone| self.offset == Some(Offset::UTC) || self.in_zone(Some(zone)) == self)
    }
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
fn parse(text: &str, order: Option<DateOrder>) -> Result<(Time, bool)> {
    let text = deunicode::deunicode(text).to_lowercase().replace("a.m", "am").replace("p.m", "pm");
    let mut tokens = tokenize(&text).into_iter();
    let (mut numbers, mut month) = (Vec::new(), None);
    while numbers.len() + usize::from(month.is_some()) < 3 {
        let token = tokens.next().context("it needs a year, a month and a day")?;
        let matches_month = |names: &&str| {
            token.text.len() > 2 && names.split(' ').any(|month_name| month_name.starts_with(token.text))
        };
        if token.is_number() {
            numbers.push(token);
        } else if let Some(index) = MONTHS.iter().position(matches_month) {
            month = Some(index as i8 + 1);
        } else {
            // The words before the date name the day of the week.
            ensure!(
                numbers.is_empty() || FILLER_WORDS.contains(&token.text),
                "`{}` is not a month",
                token.text
            );
        }
    }
    let date = parse_date(&numbers, month, order)?;
    let (clock, offset) = parse_time_of_day(tokens)?;
    let civil = date.to_datetime(clock.unwrap_or(jiff::civil::time(23, 59, 0, 0)));
    Ok((Time { civil, offset }, clock.is_some()))
}

fn parse_date(numbers: &[Token<'_>], month: Option<i8>, order: Option<DateOrder>) -> Result<Date> {
    const DATE_ORDER_HINT: &str = "`date_order = \"month-day\"` or `\"day-month\"` in policy.toml";
    let parse_day_or_month =
        |token: &Token<'_>| token.text.parse::<i8>().ok().context("a day or month is out of range");
    let is_year = |token: &Token<'_>| token.text.len() == 4;
    // After a space, two digits may be the hour of a date without a year.
    let is_short_year =
        |token: &Token<'_>| token.text.len() == 2 && ["-", "/", "."].contains(&token.separator);
    let (year, month, day) = match (numbers, month) {
        ([year, day], Some(month)) | ([day, year], Some(month)) if is_year(year) => {
            (year, month, parse_day_or_month(day)?)
        }
        ([year, month, day], None) if is_year(year) => {
            (year, parse_day_or_month(month)?, parse_day_or_month(day)?)
        }
        ([day, year], Some(month)) if is_short_year(year) => (year, month, parse_day_or_month(day)?),
        ([first, second, year], None) if is_year(year) || is_short_year(year) => {
            let has_dots = second.separator.starts_with('.');
            match (parse_day_or_month(first)?, parse_day_or_month(second)?, order) {
                // The other dates of the file would be misread.
                (13.., _, Some(DateOrder::MonthDay)) | (_, 13.., Some(DateOrder::DayMonth)) if !has_dots => {
                    bail!("its day and month contradict `date_order` in policy.toml")
                }
                (month, day, _) if day > 12 => (year, month, day),
                (_, _, None) if !is_year(year) => {
                    bail!("it needs a year with four digits, or {DATE_ORDER_HINT}")
                }
                (day, month, _) if has_dots || day > 12 || day == month => (year, month, day),
                (day, month, Some(DateOrder::DayMonth)) | (month, day, Some(DateOrder::MonthDay)) => {
                    (year, month, day)
                }
                _ => bail!("either the day or the month may come first, so it needs {DATE_ORDER_HINT}"),
            }
        }
        _ => bail!("it needs a year with four digits"),
    };
    let century = if is_year(year) { 0 } else { 2000 };
    Date::new(century + year.text.parse::<i16>()?, month, day).ok().context("there is no such day")
}

/// Parses the time of day and the offset from UTC that follow a date.
fn parse_time_of_day<'a>(
    tokens: impl Iterator<Item = Token<'a>>,
) -> Result<(Option<jiff::civil::Time>, Option<Offset>)> {
    let (mut fields, mut meridiem, mut zone) = (Vec::<&str>::new(), None, None::<(i32, String)>);
    for token in tokens {
        // A hyphen may also separate the date from the time of day.
        let may_be_minus = !fields.is_empty() || zone.is_some() || token.separator == " -";
        let sign =
            token.separator.trim_end().chars().last().filter(|c| *c == '+' || *c == '-' && may_be_minus);
        match (token.text, &mut zone) {
            ("am" | "pm", _) => meridiem = Some(token.text),
            ("z" | "utc" | "gmt", _) => zone = zone.or(Some((1, String::new()))),
            (word, _) if !token.is_number() => ensure!(
                FILLER_WORDS.contains(&word),
                "`{word}` is not understood; if it is a time zone, remove it and set `time_zone` in policy.toml"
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
    let hour = field(0).and_then(|hour| match meridiem {
        Some(meridiem) => (hour <= 12).then_some(hour % 12 + if meridiem == "pm" { 12 } else { 0 }),
        None => Some(hour),
    });
    let time = (|| jiff::civil::Time::new(hour?, field(1)?, field(2)?, 0).ok())();
    Ok((Some(time.context("there is no such time of day")?), offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_timestamp_format_parses_to_the_same_time() {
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
            "25-Oct-26",
            "10/25/26 11:59 PM",
        ] {
            assert_eq!(
                Time::parse_deadline(text, None).expect(text).to_string(),
                "2026-10-25 23:59:00",
                "{text}"
            );
        }
        assert_eq!(Time::parse("Oct 5, 2026 1205 AM").unwrap().to_string(), "2026-10-05 00:05:00");
    }

    #[test]
    fn an_ambiguous_time_is_not_guessed() {
        for (text, cause) in [
            ("10/05/2026 23:59", "day or the month"),
            ("25.10.26", "four digits"),
            ("Oct 25 11:00 PM", "four digits"),
            ("46320.999", "a year, a month and a day"),
            ("2026-10-25 23:59 EST", "`est`"),
            ("2026-10-25 00:00:00", "start or the end"),
            ("2026-02-30", "no such day"),
            ("2026-10-25 24:00", "no such time"),
        ] {
            let error = format!("{:#}", Time::parse_deadline(text, None).unwrap_err());
            assert!(error.contains(cause) && error.contains(text), "{error}");
        }
    }

    #[test]
    fn date_order_setting_does_not_override_an_unambiguous_date() {
        let parse = |text| Time::parse_deadline(text, Some(DateOrder::MonthDay));
        assert_eq!(parse("06.10.2026").unwrap(), parse("10/6/2026").unwrap());
        assert!(format!("{:#}", parse("20/10/2026").unwrap_err()).contains("contradict"));
    }

    #[test]
    fn deadline_formats_agree_across_daylight_saving_changes() {
        let zone = TimeZone::get("America/New_York").unwrap();
        let autumn = ["2026-10-31", "2026-10-31 -04:00", "31-Oct-26 23:59 UTC - 4", "2026-11-01T03:59Z"];
        let spring = ["2026-03-07", "2026-03-07 UTC-5", "2026-03-07 23:59 - 05:00", "2026-03-08 04:59 +00"];
        for (spellings, last) in [(autumn, "2026-11-02T04:59Z"), (spring, "2026-03-09T03:59Z")] {
            let last = Time::parse(last).unwrap();
            for text in spellings {
                let due = Time::parse_deadline(text, None).unwrap();
                let days = |zone| [last, last.next_minute()].map(|time| time.days_after(due, zone));
                assert_eq!(days(Some(&zone)), [Some(1), Some(2)], "{text}");
                assert!(matches!(days(None), [None | Some(1), None | Some(2)]), "{text}");
                assert_eq!(due.plus_days(1, Some(&zone)).seconds(), last.seconds(), "{text}");
            }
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
