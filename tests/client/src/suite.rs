//! Part 5, the transaction client: 100 points.

use harness::suite::{Suites, Test, exact, long, simulated};

use crate::sim::{ClientTest, Profile};
use crate::unit::{budgets, commits, faults, locks, reads};

const PART: &str = "5";
const READS: &str = "5-client.md#reads";
const COMMIT: &str = "5-client.md#commit";
const LOCKS: &str = "5-client.md#locks";
const ROUTING: &str = "5-client.md#routing";
const OUTCOMES: &str = "5-client.md#outcomes";
const BUDGETS: &str = "5-client.md#budgets";
const SIMULATION: &str = "5-client.md#simulation";

/// The graded tests of this package.
pub static SUITES: Suites =
    Suites { program: "client-worker", parts: &[(PART, 100)], tests: &[TESTS], limit_ms: 60_000 };

#[rustfmt::skip]
static TESTS: &[Test] = &[
    exact(PART, "gets_read_the_snapshot", 3, READS, "a get returns the value that was committed when the transaction began", reads::gets_read_the_snapshot),
    exact(PART, "gets_read_own_writes", 2, READS, "a get returns the transaction's own last write of the key", reads::gets_read_own_writes),
    long(PART, "scans_cross_regions", 4, READS, "a scan is correct for every combination of bounds, limit and regions", reads::scans_cross_regions),
    long(PART, "scans_include_own_writes", 3, READS, "a scan includes the transaction's own puts and omits its deletions", reads::scans_include_own_writes),
    exact(PART, "commits_write_all_keys", 5, COMMIT, "a commit writes all keys in all regions, and leaves no lock", commits::commits_write_all_keys),
    exact(PART, "conflicts_abort_the_commit", 4, COMMIT, "a write conflict on any key aborts the whole transaction", commits::conflicts_abort_the_commit),
    exact(PART, "old_transactions_get_valid_locks", 2, LOCKS, "the TTL of a lock accounts for the age of its transaction", commits::old_transactions_get_valid_locks),
    exact(PART, "abandoned_locks_are_resolved", 6, LOCKS, "every operation resolves the locks of finished and expired transactions", locks::abandoned_locks_are_resolved),
    long(PART, "live_locks_are_left_alone", 6, LOCKS, "no operation rolls back a live transaction, or reads past its locks", locks::live_locks_are_left_alone),
    long(PART, "region_errors_are_retried", 6, ROUTING, "every operation survives a split, a leader change or a failed store at each of its calls", faults::region_errors_are_retried),
    long(PART, "lost_messages_are_retried", 6, OUTCOMES, "every operation survives the loss of each of its requests and responses", faults::lost_messages_are_retried),
    long(PART, "outages_are_reported_truthfully", 6, OUTCOMES, "an operation returns the right error, whenever a long outage begins", faults::outages_are_reported_truthfully),
    long(PART, "crashes_leave_all_or_nothing", 4, COMMIT, "a commit is atomic, whenever its client crashes", faults::crashes_leave_all_or_nothing),
    exact(PART, "slow_clients_learn_of_their_rollback", 4, OUTCOMES, "a commit reports its true outcome although its locks have expired", faults::slow_clients_learn_of_their_rollback),
    exact(PART, "reads_take_one_round_trip", 2, BUDGETS, "a read takes one round trip for each cached region", budgets::reads_take_one_round_trip),
    exact(PART, "commits_run_in_parallel", 4, BUDGETS, "a commit takes at most five round trips, for any number of regions", budgets::commits_run_in_parallel),
    exact(PART, "the_cache_learns_of_changes", 2, BUDGETS, "a split or a leader change slows down only the first read of a key", budgets::the_cache_learns_of_changes),
    exact(PART, "locks_are_resolved_together", 2, BUDGETS, "a read resolves all locks of a transaction in its region at once", budgets::locks_are_resolved_together),
    exact(PART, "waiting_backs_off", 3, BUDGETS, "a waiting operation neither floods the cluster nor oversleeps", budgets::waiting_backs_off),

    simulated(PART, "contention", 5, SIMULATION, "concurrent transactions on the same keys satisfy snapshot isolation", &ClientTest { name: "5::contention", profile: Profile::Contention }, 100),
    simulated(PART, "regions", 5, SIMULATION, "the guarantees hold while regions split and leaders change", &ClientTest { name: "5::regions", profile: Profile::Regions }, 100),
    simulated(PART, "crashes", 6, SIMULATION, "the guarantees hold while clients also crash and stall", &ClientTest { name: "5::crashes", profile: Profile::Crashes }, 200),
    simulated(PART, "chaos", 10, SIMULATION, "the guarantees hold while stores also fail, and messages are lost and delayed", &ClientTest { name: "5::chaos", profile: Profile::Chaos }, 400),
];

#[cfg(test)]
mod tests {
    use harness::proof;
    use harness::suite::Body;

    use super::SUITES;

    #[test]
    fn list_of_graded_tests_is_consistent() {
        proof::of_the_list(&SUITES);
    }

    #[test]
    #[ignore = "runs every graded test: `make test-full ONLY=suites`"]
    fn unit_tests_give_no_advice_and_need_their_recordings() {
        proof::of_exact_tests(&SUITES);
    }

    #[test]
    #[ignore = "runs every graded test: `make test-full ONLY=suites`"]
    fn runs_depend_on_their_noise_and_not_on_tracing() {
        proof::of_runs(&SUITES, 0);
    }

    #[test]
    fn plans_are_well_formed() {
        for test in SUITES.all() {
            let Body::Simulation(simulation, _) = test.body else { continue };
            (0..50).for_each(|seed| _ = proof::of_a_plan(simulation, seed));
        }
    }

    #[test]
    #[ignore = "runs every graded test: `make test-full ONLY=suites`"]
    fn runs_can_be_verified_without_the_client() {
        proof::of_evidence(&SUITES, 1);
    }
}
