//! The parts of this tree that students write. The stamper generates this file for a student tree.

use crate::part::Part;

/// The package and the folder of each crate that students edit.
pub const CRATES: &[(&str, &str)] = &[];

pub const PARTS: &[Part] = &[];
