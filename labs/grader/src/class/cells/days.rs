//! Counts the free late days of a student, which are uncertain after an empty cell.

/// The inclusive bounds of a number of days.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Days {
    pub min_days: u32,
    pub max_days: u32,
}

impl Days {
    pub const UNKNOWN: Days = Days { min_days: 0, max_days: u32::MAX };

    pub fn exactly(days: u32) -> Days {
        Days { min_days: days, max_days: days }
    }

    pub fn is_exact(self) -> bool {
        self.min_days == self.max_days
    }

    /// *Due together*: two parts with one deadline use the late days of the later one.
    pub fn together_with(self, other: Days) -> Days {
        Days { min_days: self.min_days.max(other.min_days), max_days: self.max_days.max(other.max_days) }
    }

    /// Returns the days that are left of these after `used`.
    pub fn minus(self, used: Days) -> Days {
        Days {
            min_days: self.min_days.saturating_sub(used.max_days),
            max_days: self.max_days.saturating_sub(used.min_days),
        }
    }
}
