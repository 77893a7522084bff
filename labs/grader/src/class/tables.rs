//! The names of the tables in the output folder.

/// The gradebook, and the import file of each platform.
pub const FILES: [&str; 5] =
    ["gradebook.csv", "canvas.csv", "moodle.csv", "blackboard.csv", "brightspace.csv"];
