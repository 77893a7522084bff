//! The options of placement, and the subset that an administrator can change while the cluster runs.

use std::ops::RangeInclusive;

/// The options that control when and how fast regions are moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether repair and balancing are off, so that only an administrator moves regions.
    pub is_manual: bool,
    /// Whether missing replicas are recreated and surplus replicas are removed.
    pub repairs: bool,
    /// Whether replicas move from stores with much data to stores with little.
    pub balances_regions: bool,
    /// Whether leaders move from stores with many leaders to stores with few.
    pub balances_leaders: bool,
    /// The time without a heartbeat after which a store gets no new replicas or leaders, in milliseconds.
    pub disconnected_ms: u64,
    /// The time without a heartbeat after which a store's replicas are recreated elsewhere, in milliseconds.
    pub down_ms: u64,
    /// The time after which an unfinished operator is cancelled, in milliseconds.
    pub operator_ms: u64,
    /// The time between two passes of the balancer, in milliseconds.
    pub balance_ms: u64,
    /// The maximum number of regions that the balancer moves to or from one store at a time.
    pub moves_max: usize,
    /// The maximum number of missing replicas that are recreated on one store at a time.
    pub repairs_max: usize,
    /// The maximum number of leader transfers that the balancer runs at a time.
    pub transfers_max: usize,
    /// The longest warm-up after the scheduler starts, in milliseconds. No region moves until most leaders
    /// have sent a heartbeat, or until this time has passed.
    pub warm_up_ms: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            is_manual: false,
            repairs: true,
            balances_regions: true,
            balances_leaders: true,
            disconnected_ms: 20_000,
            down_ms: 30 * 60_000,
            operator_ms: 10 * 60_000,
            balance_ms: 1000,
            moves_max: 4,
            repairs_max: 16,
            transfers_max: 32,
            warm_up_ms: 5 * 60_000,
        }
    }
}

/// An option that can be changed at run time. Its value is a number; for a switch, 0 is off and 1 is on.
pub struct Tunable {
    /// The name in `tinykv-ctl config`. The name of a duration ends in `-ms`.
    pub name: &'static str,
    /// A one-line description, for `tinykv-ctl config` and the configuration reference.
    pub what: &'static str,
    /// The lowest and the highest accepted value, inclusive.
    pub range: (u64, u64),
    /// Reads this option's current value from an `Options`.
    pub get: fn(&Options) -> u64,
    /// Writes a new value of this option into an `Options`. The caller must first check that the value is
    /// within the option's allowed `range`.
    pub set: fn(&mut Options, u64),
}

impl Tunable {
    /// Returns `true` if this is an on/off option, and `false` if it is a numeric one.
    pub fn is_switch(&self) -> bool {
        self.range == ON_OFF
    }

    /// Returns the recommended range of values for this option, or `None` if it is an on/off option.
    /// `tinykv-ctl` warns an administrator who sets a value outside this range.
    pub fn sensible_range(&self) -> Option<RangeInclusive<u64>> {
        const MINUTE: u64 = 60_000;
        const DAY: u64 = 24 * 60 * MINUTE;
        Some(match self.name {
            "disconnected-ms" => 5000..=10 * MINUTE,
            "replace-after-ms" => MINUTE..=7 * DAY,
            "operator-ms" => 30_000..=DAY,
            "balance-ms" => 100..=10 * MINUTE,
            "moves-max" => 1..=64,
            "repairs-max" | "transfers-max" => 1..=256,
            _ => return None,
        })
    }
}

const ON_OFF: (u64, u64) = (0, 1);
const COUNT: (u64, u64) = (1, 1000);
/// The accepted range of most options that are durations, in milliseconds: from a second to 30 days.
const TIME_MS: (u64, u64) = (1000, 30 * 24 * 3_600_000);
/// The accepted range of the heartbeat timeouts, in milliseconds. Stores send a heartbeat every two seconds,
/// so a timeout below this range would treat healthy stores as silent.
const SILENCE_MS: (u64, u64) = (5000, TIME_MS.1);

/// All options that can be changed at run time, except the number of replicas.
pub const TUNABLES: [Tunable; 11] = [
    Tunable {
        name: "replica-checker",
        what: "Recreates missing replicas, and drains stores that are being decommissioned",
        range: ON_OFF,
        get: |options| options.repairs.into(),
        set: |options, value| options.repairs = value == 1,
    },
    Tunable {
        name: "balance-region",
        what: "Moves replicas from stores with much data to stores with little",
        range: ON_OFF,
        get: |options| options.balances_regions.into(),
        set: |options, value| options.balances_regions = value == 1,
    },
    Tunable {
        name: "balance-leader",
        what: "Spreads leaders evenly over the stores",
        range: ON_OFF,
        get: |options| options.balances_leaders.into(),
        set: |options, value| options.balances_leaders = value == 1,
    },
    Tunable {
        name: "manual",
        what: "Turns off replica-checker, balance-region and balance-leader",
        range: ON_OFF,
        get: |options| options.is_manual.into(),
        set: |options, value| options.is_manual = value == 1,
    },
    Tunable {
        name: "disconnected-ms",
        what: "Time without a heartbeat after which a store gets no new replicas or leaders",
        range: SILENCE_MS,
        get: |options| options.disconnected_ms,
        set: |options, value| options.disconnected_ms = value,
    },
    Tunable {
        name: "replace-after-ms",
        what: "Time without a heartbeat after which a store's replicas are recreated elsewhere",
        range: SILENCE_MS,
        get: |options| options.down_ms,
        set: |options, value| options.down_ms = value,
    },
    Tunable {
        name: "operator-ms",
        what: "Time after which a move is cancelled, plus one second per megabyte of the region",
        range: TIME_MS,
        get: |options| options.operator_ms,
        set: |options, value| options.operator_ms = value,
    },
    Tunable {
        name: "balance-ms",
        what: "Time between two passes of the balancer",
        range: (100, 3_600_000),
        get: |options| options.balance_ms,
        set: |options, value| options.balance_ms = value,
    },
    Tunable {
        name: "moves-max",
        what: "Maximum number of regions that the balancer moves to or from one store at a time",
        range: COUNT,
        get: |options| options.moves_max as u64,
        set: |options, value| options.moves_max = value as usize,
    },
    Tunable {
        name: "repairs-max",
        what: "Maximum number of replicas that are recreated on one store at a time",
        range: COUNT,
        get: |options| options.repairs_max as u64,
        set: |options, value| options.repairs_max = value as usize,
    },
    Tunable {
        name: "transfers-max",
        what: "Maximum number of leader transfers that the balancer runs at a time",
        range: COUNT,
        get: |options| options.transfers_max as u64,
        set: |options, value| options.transfers_max = value as usize,
    },
];
