//! `tinykv-ctl config`: parses the scheduler's run-time options, and warns about implausible values.

use std::io::Write;

use anyhow::{Result, anyhow, ensure};
use client::pd::Pd;
use rpc::controlpb::Setting;
use runtime::advice::{RecommendedRange, closest_name};
use runtime::units::Unit;
use scheduler::options::{Options, TUNABLES};

use crate::show::Printer;

/// The options that PD's tool pd-ctl knows under another name, each with its name in TinyKV.
const PD_NAMES: [(&str, &str); 2] =
    [("max-replicas", "replicas"), ("max-store-down-time", "replace-after-ms")];

/// The arguments of `config`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The name of an option; without it, all options are printed
    name: Option<String>,
    /// A number, a duration such as 10m, `on`, `off`, or `default` for the scheduler's value at its start
    #[arg(requires = "name", allow_hyphen_values = true)]
    value: Option<String>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Print all options, or one; the same as `config [NAME]`
    Show {
        /// The scheduler option to print, or `all` to print every option
        name: Option<String>,
    },
    /// Change an option; the same as `config NAME VALUE`
    Set {
        /// The name of the option
        name: String,
        /// The new value
        #[arg(allow_hyphen_values = true)]
        value: String,
    },
}

/// Prints all options, prints one, or changes one.
pub(crate) async fn run<W: Write>(pd: &mut Pd, args: Args, printer: &mut Printer<W>) -> Result<()> {
    ensure!(
        args.name.is_none() || args.command.is_none(),
        "write `show` or `set` before the option's name, as in `config set NAME VALUE`"
    );
    let (name, value) = match args.command {
        None => (args.name, args.value),
        Some(Command::Show { name }) => (name.filter(|name| name != "all"), None),
        Some(Command::Set { name, value }) => (Some(name), Some(value)),
    };
    let settings = pd.settings().await?;
    let Some(name) = name else {
        return Ok(settings.iter().try_for_each(|setting| printer.setting(setting))?);
    };
    let name = PD_NAMES
        .iter()
        .find(|(pd_name, _)| *pd_name == name)
        .map_or(name, |(_, local_name)| (*local_name).to_owned());
    let setting = find_setting(&settings, &name)?;
    let Some(value) = value else { return Ok(printer.setting(setting)?) };
    let value = parse(&name, &value)?;
    // The warning comes first, because its hint also helps if the scheduler rejects the value.
    if let Some(warning) = value.and_then(|value| recommended_range(&name)?.warning(&name, value)) {
        eprintln!("tinykv-ctl: warning: {warning}");
    }
    pd.set_option(&name, value).await.map_err(crate::outcome::of_scheduler_change)
}

/// Returns the option `name` among the scheduler's `settings`, or an error that suggests a similar name.
fn find_setting<'a>(settings: &'a [Setting], name: &str) -> Result<&'a Setting> {
    settings.iter().find(|setting| setting.name == name).ok_or_else(|| {
        match closest_name(name, settings.iter().map(|setting| setting.name.as_str())) {
            Some(suggestion) => anyhow!("there is no option {name}: did you mean {suggestion}?"),
            None => anyhow!(
                "there is no option {name}: `tinykv-ctl config` lists the scheduler's options, and a store's \
                 options are in its configuration file"
            ),
        }
    })
}

/// Parses `text` as a value of the scheduler's option `name`. Returns `None` for the word `default`, which
/// asks for the value that the scheduler was started with.
///
/// # Errors
/// The value does not suit the option.
pub fn parse(name: &str, text: &str) -> Result<Option<u64>> {
    let is_switch = TUNABLES.iter().any(|tunable| tunable.name == name && tunable.is_switch());
    match text {
        "default" => Ok(None),
        "on" => Ok(Some(1)),
        "off" => Ok(Some(0)),
        _ => match Unit::of_option(name).parse(text) {
            Ok(value) => Ok(Some(value)),
            Err(_) if is_switch => Err(anyhow!("{name} is {text:?}: expected on, off or default")),
            Err(reason) => Err(anyhow!("{name} is {text:?}: {reason}")),
        },
    }
}

/// Returns the recommended range of values for the scheduler's option `name`, or `None` if it has none.
/// `tinykv-ctl` prints a warning when the option is set to a value outside this range.
pub fn recommended_range(name: &str) -> Option<RecommendedRange> {
    let tunable = TUNABLES.iter().find(|tunable| tunable.name == name)?;
    let (default, range) = ((tunable.get)(&Options::default()), tunable.sensible_range()?);
    Some(RecommendedRange { unit: Unit::of_option(name), default, range, allows_zero: false })
}
