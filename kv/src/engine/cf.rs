//! Column families: separate key spaces in one engine. A write batch is atomic across all of them.

/// A column family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cf {
    /// Raw values, and transactional values that are too long to inline.
    Default,
    /// Locks of transactions.
    Lock,
    /// Write records of transactions: commits and rollbacks.
    Write,
    /// The raftstore's own data, such as Raft logs and region states. Clients cannot access it.
    Raft,
}

impl Cf {
    /// All column families, in a fixed order.
    pub const ALL: [Cf; 4] = [Cf::Default, Cf::Lock, Cf::Write, Cf::Raft];
    /// The column families that hold user data. A region's snapshot contains these.
    pub const DATA: [Cf; 3] = [Cf::Default, Cf::Lock, Cf::Write];

    /// Returns the name of the column family, as used in requests and on disk.
    pub fn name(self) -> &'static str {
        match self {
            Cf::Default => "default",
            Cf::Lock => "lock",
            Cf::Write => "write",
            Cf::Raft => "raft",
        }
    }

    /// Parses a column family name from a client. An empty name means `default`. Returns `None` for an
    /// unknown name, and for `raft`, which clients cannot access.
    pub fn of_client(name: &str) -> Option<Cf> {
        if name.is_empty() {
            return Some(Cf::Default);
        }
        Cf::DATA.into_iter().find(|cf| cf.name() == name)
    }
}
