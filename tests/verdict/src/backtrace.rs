//! Turns the symbols of a stack into the backtrace that a report shows for a hang or a panic.

/// Maximum number of functions in a backtrace. The innermost are shown.
const FRAMES_MAX: usize = 12;

/// Returns the symbols of `backtrace`, innermost first.
pub fn symbols(backtrace: &std::backtrace::Backtrace) -> Vec<String> {
    // A frame is printed as its number and its function, and may be followed by a line with its location.
    let function = |line: &str| {
        let (number, function) = line.trim_start().split_once(": ")?;
        number.parse::<u32>().ok().map(|_| function.to_owned())
    };
    backtrace.to_string().lines().filter_map(function).collect()
}

/// Returns whether `symbol` is a function of a crate whose name `is_crate` accepts.
pub fn is_in(symbol: &str, is_crate: impl Fn(&str) -> bool) -> bool {
    symbol.trim_start_matches('<').split_once("::").is_some_and(|(name, _)| is_crate(name))
}

/// Returns the paths of the first functions in `symbols`. A closure counts as the function that contains it.
pub fn item_paths(symbols: impl Iterator<Item = impl AsRef<str>>) -> Vec<String> {
    let mut paths = Vec::from_iter(symbols.map(|symbol| item_path(symbol.as_ref())));
    paths.dedup();
    paths.truncate(FRAMES_MAX);
    paths
}

/// Returns the lines that show `paths` in a report, each after a line break.
pub fn describe(paths: &[String]) -> String {
    format!("\nBacktrace, innermost function first:\n  {}", paths.join("\n  "))
}

/// Converts a symbol such as `<raft::raft::Raft<Disk>>::campaign::{closure#0}` to `raft::raft::Raft::campaign`.
fn item_path(symbol: &str) -> String {
    // The brackets around the type of a method are not generic arguments.
    let (mut depth, mut path) = (0_usize, String::new());
    for letter in symbol.strip_prefix('<').unwrap_or(symbol).replace("->", "").chars() {
        match letter {
            '<' => depth += 1,
            '>' if depth == 0 => path.truncate(path.find(" as ").unwrap_or(path.len())),
            '>' => depth -= 1,
            _ if depth == 0 => path.push(letter),
            _ => {}
        }
    }
    Vec::from_iter(path.split("::").filter(|name| !name.is_empty() && !name.starts_with('{'))).join("::")
}
