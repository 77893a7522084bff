//! Makes names that students chose safe to show.

/// Makes a name safe for terminals and for spreadsheets, which evaluate cells that start like a formula.
pub fn plain(name: &str) -> String {
    let name: String = name.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    if name.starts_with(['=', '+', '-', '@']) { format!("'{name}") } else { name }
}
