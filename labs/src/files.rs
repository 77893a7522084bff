//! Small file operations that several commands share.

use std::path::Path;

use anyhow::{Context, Result};

/// Returns the text of `file`.
///
/// # Errors
/// The file cannot be read, or is not UTF-8. The error names it.
pub fn read_text(file: impl AsRef<Path>) -> Result<String> {
    let file = file.as_ref();
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}

/// Returns whether the name of `file` starts with a dot, as the files do that desktops and editors leave behind.
pub(crate) fn is_hidden(file: &Path) -> bool {
    file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Copies the executable `from` to `to`, through a new file that is then renamed. On Apple silicon, the kernel
/// remembers the signature of a file that has run, and kills a program that was written over it.
pub(crate) fn copy_program(from: &Path, to: &Path) -> Result<()> {
    let new = to.with_added_extension(format!("new-{}", std::process::id()));
    let copied = std::fs::copy(from, &new).and_then(|_| std::fs::rename(&new, to));
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_program_replaces_the_old_file_instead_of_changing_it() {
        let folder = tempfile::tempdir().unwrap();
        let [from, to, old] = ["from", "to", "old"].map(|name| folder.path().join(name));
        std::fs::write(&from, "new").unwrap();
        std::fs::write(&to, "old").unwrap();
        std::fs::hard_link(&to, &old).unwrap();
        copy_program(&from, &to).unwrap();
        assert_eq!([read_text(to).unwrap(), read_text(old).unwrap()], ["new", "old"]);
    }
}
