//! The indexes of the gradebook's lists, as distinct types.

/// The position of a student in the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StudentIndex(pub usize);

/// The position of a submission among those of one assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubmissionIndex(pub usize);

/// The position of the submission that stands for a collected repository. Its commits are other submissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RepositoryIndex(pub usize);

/// The position of a part among the gradebook's columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnIndex(pub usize);
