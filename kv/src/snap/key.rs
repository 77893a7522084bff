//! The key that identifies a snapshot by region and log position, and the names of snapshot files.

/// The identity of a snapshot. Two snapshots with the same key hold the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapKey {
    /// Id of the snapshot's region.
    pub region_id: u64,
    /// Term of the last log entry that the snapshot covers.
    pub term: u64,
    /// Index of the last log entry that the snapshot covers.
    pub index: u64,
}

impl std::fmt::Display for SnapKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "region {} at term {}, index {}", self.region_id, self.term, self.index)
    }
}

/// Whether a snapshot file was generated or received. A store may hold both files for the same snapshot, if
/// it received the snapshot and later became the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// Generated on this store, to be sent to a follower.
    Generated,
    /// Received from another store, to be installed.
    Received,
}

/// The suffix of a file's name while the file is being written.
const UNFINISHED: &str = ".tmp";

/// Returns the name of a complete snapshot file.
pub(super) fn file_name(direction: Direction, key: &SnapKey) -> String {
    let prefix = match direction {
        Direction::Generated => "gen",
        Direction::Received => "rev",
    };
    format!("{prefix}_{}_{}_{}.snap", key.region_id, key.term, key.index)
}

/// Returns the temporary name that a snapshot file has while it is being written.
pub(super) fn unfinished_name(direction: Direction, key: &SnapKey) -> String {
    file_name(direction, key) + UNFINISHED
}

/// The kind of a file in the snapshot directory, according to its name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    /// A complete snapshot file.
    Whole(Direction, SnapKey),
    /// A snapshot file that was not written completely.
    Unfinished,
    /// A file that is not a snapshot file.
    Foreign,
}

/// Classifies a file in the snapshot directory by its name.
pub(super) fn parse_name(name: &str) -> FileKind {
    let parse_complete = |name: &str| {
        let (prefix, rest) = name.strip_suffix(".snap")?.split_once('_')?;
        let direction = match prefix {
            "gen" => Direction::Generated,
            "rev" => Direction::Received,
            _ => return None,
        };
        let numbers: Option<Vec<u64>> = rest.split('_').map(|number| number.parse().ok()).collect();
        let &[region_id, term, index] = numbers?.as_slice() else { return None };
        let key = SnapKey { region_id, term, index };
        // Accept only the canonical form of each number, not `+1` or `01`.
        (file_name(direction, &key) == name).then_some((direction, key))
    };
    if let Some((direction, key)) = parse_complete(name) {
        return FileKind::Whole(direction, key);
    }
    match name.strip_suffix(UNFINISHED).and_then(parse_complete) {
        Some(_) => FileKind::Unfinished,
        None => FileKind::Foreign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_file_names_round_trip() {
        let key = SnapKey { region_id: 1, term: u64::MAX, index: 30 };
        for direction in [Direction::Generated, Direction::Received] {
            assert_eq!(parse_name(&file_name(direction, &key)), FileKind::Whole(direction, key));
            assert_eq!(parse_name(&unfinished_name(direction, &key)), FileKind::Unfinished);
        }
        for foreign in [
            "",
            "notes.txt",
            "gen_1_2.snap",
            "gen_1_2_3_4.snap",
            "gen_+1_2_3.snap",
            "gen_01_2_3.snap",
            ".tmp",
        ] {
            assert_eq!(parse_name(foreign), FileKind::Foreign, "{foreign}");
        }
    }
}
