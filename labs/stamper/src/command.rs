//! The command behind `make lab`.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use course::handout;
use course::tree::{self, MARK};

use crate::{Level, Open};

/// Writes a student tree.
#[derive(clap::Parser)]
#[command(name = "lab-stamp", version, max_term_width = 108)]
pub struct Stamp {
    /// The first part that students must write. The parts before it are solved.
    #[arg(long, value_name = "PART", required_unless_present = "solved")]
    from: Option<String>,
    /// The last part that students must write. The tree leaves out what only other parts need.
    #[arg(long, value_name = "PART")]
    to: Option<String>,
    /// The solved parts, separated by commas. Students must write all other parts.
    #[arg(long, value_name = "PARTS", value_delimiter = ',', conflicts_with = "from")]
    solved: Option<Vec<String>>,
    /// Update a student tree that was generated earlier, instead of requiring a new folder.
    #[arg(long)]
    again: bool,
    /// How much code students are given in the parts that they must implement. The default is `open`, or the
    /// level of the tree that `--again` updates.
    #[arg(long)]
    level: Option<Level>,
    /// Obfuscate the code of the parts that students receive already solved, and award no points for
    /// those parts.
    #[arg(long)]
    sealed: bool,
    /// The folder to write the tree to.
    out: PathBuf,
}

impl Stamp {
    /// Writes the tree from the course at `root`.
    ///
    /// # Errors
    /// A part does not exist, the folder is in use, or a file for students holds a solution.
    pub fn run(self, root: &Path) -> Result<()> {
        let Stamp { from, to, solved, again, level, sealed, out } = self;
        ensure!(
            out != root,
            "cannot write the student tree over the reference solution that it is generated from. Choose another folder"
        );
        let is_update = again && out.join(MARK).exists();
        let level = level.or(is_update.then(|| Level::of_tree(&out))).unwrap_or_default();
        let open = from.map_or_else(|| Open::AllBut(solved.unwrap_or_default()), Open::From);
        let mut stamper = level.stamper(root)?;
        if sealed {
            stamper = stamper.sealed();
        }
        if let Some(last) = to {
            stamper = stamper.until(&open, &last)?;
        }
        let checked = stamper.for_students()?.checked_files(&open)?;
        tree::write(&handout::add_to(checked.files)?, &out, again)?;
        println!("{}: {} functions are yours to write", out.display(), checked.holes);
        Ok(())
    }
}
