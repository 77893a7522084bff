//! Reads the configuration file: decodes it, converts values with units, and reports every mistake by line.
//!
//! Each entry is rewritten as one line `section.key = value`, with a plain number in place of a value with a
//! unit. The derived `Deserialize` implementations then read those lines, so the fields stay plain integers.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};
use kv::config::RaftStoreConfig;
use runtime::units::Unit;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::keys::{Keys, fields};
use super::{Config, SecurityConfig, ServerConfig};

/// The maximum size of a configuration file.
const FILE_BYTES_MAX: u64 = 1 << 20;

impl Config {
    pub(super) fn keys() -> Keys {
        Keys(vec![
            ("server", fields::<ServerConfig>().to_vec()),
            ("raftstore", fields::<RaftStoreConfig>().to_vec()),
            ("security", fields::<SecurityConfig>().to_vec()),
        ])
    }

    /// Returns the value of the numeric option `key`.
    pub(super) fn numeric_option(&self, key: &str) -> Option<u64> {
        let mut server = self.server.clone();
        // A path that is not UTF-8 cannot be serialized.
        server.path.clear();
        let sections = [serde_json::to_value(server).ok()?, serde_json::to_value(&self.raftstore).ok()?];
        sections.iter().find_map(|section| section[key].as_u64())
    }

    /// Reads a configuration file in UTF-8, or in UTF-16 with a byte order mark.
    ///
    /// # Errors
    /// The file cannot be read, or [`Config::parse`] rejects it.
    pub fn read(path: &Path) -> Result<Config> {
        let mut bytes = Vec::new();
        let length = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let length = length.with_context(|| format!("cannot read the configuration {}", path.display()));
        let length = length.map_err(|error| runtime::mounts::blame_unmounted(error, &[path]))?;
        ensure!(
            length as u64 <= FILE_BYTES_MAX,
            "{} has more than 1 MiB, so it is not a configuration",
            path.display()
        );
        let config = decode(&bytes).and_then(|text| Config::parse(&text));
        config.with_context(|| format!("in the configuration {}", path.display()))
    }

    /// Parses the text of a configuration file.
    ///
    /// # Errors
    /// The text is not TOML, or has unknown keys or unsuitable values. The error lists each with its line.
    pub fn parse(text: &str) -> Result<Config> {
        let text = text.trim_start_matches('\u{feff}');
        let document = DeTable::parse(text).map_err(|error| syntax_error(text, &error))?;
        let mut reader = Reader { text, keys: Config::keys(), lines: String::new(), errors: Vec::new() };
        reader.read_table("", document.get_ref());
        let config: Config = toml::from_str(&reader.lines)?;
        reader.errors.sort_by_key(|config_error| config_error.line);
        let tick_ms = config.raftstore.raft_base_tick_ms;
        let errors: Vec<String> =
            reader.errors.iter().map(|config_error| config_error.describe(tick_ms)).collect();
        match &errors[..] {
            [] => Ok(config),
            [config_error] => bail!("{config_error}"),
            _ => bail!("{} errors:\n  {}", errors.len(), errors.join("\n  ")),
        }
    }
}

struct ConfigError {
    line: usize,
    message: String,
    /// The value in milliseconds, if the user wrote a duration for an option that expects a number of ticks.
    duration_ms: Option<u64>,
}

impl ConfigError {
    fn describe(&self, tick_ms: u64) -> String {
        let ticks = self.duration_ms.filter(|_| tick_ms > 0).map(|ms| ms.div_ceil(tick_ms));
        let hint = ticks.map(|ticks| format!(": with raft_base_tick_ms = {tick_ms}, write {ticks}"));
        format!("line {}: {}{}", self.line, self.message, hint.unwrap_or_default())
    }
}

struct Reader<'a> {
    text: &'a str,
    keys: Keys,
    /// The valid entries read so far, as lines of TOML in which values with units are converted to plain
    /// numbers.
    lines: String,
    errors: Vec<ConfigError>,
}

impl Reader<'_> {
    /// Reads the entries of `section`, which is empty for the top level of the file.
    fn read_table(&mut self, section: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let line = self.text[..key.span().start].matches('\n').count() + 1;
            let key: &str = key.get_ref();
            let mut duration_ms = None;
            let outcome = match (value.get_ref(), self.keys.of(section)) {
                (_, Some(keys)) if keys.contains(&key) => {
                    let text = value.get_ref().as_str().filter(|_| Unit::of_option(key) == Unit::Ticks);
                    let text = text.filter(|text| text.contains(char::is_alphabetic));
                    duration_ms = text.and_then(|text| Unit::Millis.parse(text).ok());
                    self.read_entry(section, key, value)
                }
                (DeValue::Table(inner), _) => self.read_section(section, key, inner),
                _ => self.unknown_key(section, key),
            };
            self.errors.extend(outcome.err().map(|message| ConfigError { line, message, duration_ms }));
        }
    }

    /// Reads the TOML table `name`, which is nested in the section `parent`. An unknown table is an error,
    /// but its keys are still read, so that the error can suggest corrections for them.
    fn read_section(&mut self, parent: &str, name: &str, table: &DeTable<'_>) -> Result<(), String> {
        let section = if parent.is_empty() { name.to_owned() } else { format!("{parent}.{name}") };
        self.read_table(&section, table);
        match self.keys.of(&section) {
            Some(_) => Ok(()),
            None => Err(format!("unknown section [{section}]: {}", self.keys.suggest_section(name))),
        }
    }

    fn unknown_key(&self, section: &str, key: &str) -> Result<(), String> {
        if section.is_empty() && self.keys.of(key).is_some() {
            return Err(format!("{key} must be a section: write [{key}] on a line of its own"));
        }
        let location =
            if section.is_empty() { "outside a section".to_owned() } else { format!("in [{section}]") };
        let advice = self.keys.suggest_key(section, key);
        let advice = advice.as_deref().unwrap_or("`tinykv-server --print-config` lists the keys");
        Err(format!("unknown key {key} {location}: {advice}"))
    }

    fn read_entry(&mut self, section: &str, key: &str, value: &Spanned<DeValue<'_>>) -> Result<(), String> {
        let written = &self.text[value.span()];
        let line = |value: &str| format!("{section}.{key} = {value}\n");
        let check =
            |value: &str| toml::from_str::<Config>(&line(value)).map_err(|error| error.message().to_owned());
        let converted = match check(written) {
            Ok(_) => Ok(written.to_owned()),
            // An option is numeric if it accepts a number.
            Err(_) if check("1").is_ok() => {
                let unit = Unit::of_option(key);
                unit.parse(value.get_ref().as_str().unwrap_or(written)).and_then(|number| {
                    let number = number.to_string();
                    check(&number).map_err(|_| {
                        format!("the value is too large; expected {}", unit.describe_syntax())
                    })?;
                    Ok(number)
                })
            }
            Err(reason) => Err(reason),
        };
        self.lines += &line(&converted.map_err(|reason| format!("{key} = {written}: {reason}"))?);
        Ok(())
    }
}

/// Adds advice for the usual causes of a syntax error.
fn syntax_error(text: &str, error: &toml::de::Error) -> anyhow::Error {
    let start = error.span().and_then(|span| text.get(..span.start)).and_then(|before| before.rfind('\n'));
    let line = text[start.map_or(0, |newline| newline + 1)..].lines().next().unwrap_or_default();
    let (key, value) = line.split('#').next().unwrap_or_default().split_once('=').unwrap_or_default();
    let (key, value) = (key.trim(), value.trim());
    let is_unquoted =
        !value.is_empty() && !value.contains(['"', '\'']) && value.parse::<toml::Value>().is_err();
    let advice = match () {
        () if line.contains(['“', '”', '„', '‘', '’']) => {
            "replace the typographic quotes with \"".to_owned()
        }
        () if line.contains(['\u{a0}', '\u{200b}', '\u{feff}']) => {
            "the line contains an invisible character, such as a no-break space: type it again".to_owned()
        }
        () if text.contains('\r') && !text.contains('\n') => {
            "save the file with LF or CRLF line ends".to_owned()
        }
        () if value.starts_with('"') && value.contains('\\') => {
            "put a value with backslashes in single quotes".to_owned()
        }
        () if ["true", "false"].contains(&value.to_lowercase().as_str()) && is_unquoted => {
            format!("write {key} = {}", value.to_lowercase())
        }
        () if is_unquoted => format!("text and values with units need quotes: {key} = \"{value}\""),
        () => return anyhow!("{}", error.to_string().trim_end()),
    };
    anyhow!("{error}{advice}")
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
fn decode(bytes: &[u8]) -> Result<String> {
    let text = match bytes {
        [0xff, 0xfe, ..] => String::from_utf16le(bytes),
        [0xfe, 0xff, ..] => String::from_utf16be(bytes),
        _ => {
            let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            let text = valid.split('\0').next().unwrap_or_default();
            if text.len() < bytes.len() {
                bail!("line {} is not UTF-8 text: save the file as UTF-8", text.matches('\n').count() + 1);
            }
            return Ok(text.to_owned());
        }
    };
    let text = text.ok().filter(|text| !text.contains('\0'));
    text.context("the file is neither UTF-8 nor valid UTF-16: save it as UTF-8")
}
