//! Tests of the checker's rules on commands and responses: every command gets exactly one response (rule
//! S12), the response reports the true outcome (S13), and a read sees fresh (S14) and consistent (S15) data.

use proto::errorpb::{Error, NotLeader, StaleCommand};

use super::fixture::{Fixture, INIT, REGION, entries, holding, put, put_apply, snap};

fn fixture() -> Fixture {
    Fixture::with_entries(vec![put(1, "k", "a"), put(2, "k", "b")])
}

fn not_leader() -> Error {
    Error { not_leader: Some(NotLeader::default()), ..Error::default() }
}

#[test]
fn write_may_be_acknowledged_once_applied_locally() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 7);
    fixture.respond(1, 1);
    fixture.checker.end_of_run();
    fixture.assert_ok();
}

#[test]
fn write_must_not_be_acknowledged_before_it_is_applied_locally() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.respond(1, 1);
    fixture.broken("S13", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(2, "k", "b"));
    fixture.apply(2, 6, 7);
    fixture.apply(1, 6, 6);
    fixture.respond(1, 2);
    fixture.broken("S13", 1);
}

#[test]
fn response_must_belong_to_the_applied_command() {
    let mut fixture = fixture();
    // Command 9 was overwritten by another leader; its callback was found by index alone.
    fixture.command(1, &put(9, "k", "z"));
    fixture.apply(1, 6, 7);
    fixture.respond(1, 9);
    fixture.broken("S13", 1);
}

#[test]
fn rejected_write_must_have_no_effect() {
    let mut fixture = fixture();
    fixture.command(1, &put(9, "k", "z"));
    fixture.reject(1, 9, not_leader());
    fixture.apply(1, 6, 7);
    fixture.assert_ok();

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.reject(1, 1, Error { stale_command: Some(StaleCommand {}), ..Error::default() });
    fixture.assert_ok();
    fixture.apply(1, 6, 7);
    fixture.broken("S13", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 7);
    fixture.reject(1, 1, not_leader());
    fixture.broken("S13", 1);
}

#[test]
fn write_may_take_effect_after_an_unclassified_error() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.reject(1, 1, Error { message: "who knows".to_owned(), ..Error::default() });
    fixture.apply(1, 6, 7);
    fixture.assert_ok();

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.reject(1, 1, Error::default());
    fixture.broken("S12", 1);
}

#[test]
fn callback_must_be_called_exactly_once() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.checker.end_of_run();
    fixture.broken("S12", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.drop_callback(1, 1);
    fixture.broken("S12", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 7);
    fixture.respond(1, 1);
    fixture.respond(1, 1);
    fixture.broken("S12", 1);
}

#[test]
fn proposal_may_be_dropped_when_the_region_has_no_leader() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.checker.on_leader_missing(1, REGION);
    fixture.drop_callback(1, 1);
    fixture.assert_ok();
    fixture.checker.on_time(1);
    fixture.command(1, &put(2, "k", "a"));
    fixture.drop_callback(1, 2);
    fixture.broken("S12", 1);
}

#[test]
fn stopped_store_may_drop_its_callbacks() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.checker.on_stop(1);
    fixture.drop_callback(1, 1);
    fixture.open(1);
    fixture.apply(1, 6, 7);
    fixture.checker.end_of_run();
    fixture.assert_ok();
}

#[test]
fn read_must_include_writes_committed_before_its_request() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 7);
    fixture.apply(2, 6, 6);
    fixture.command(1, &snap(21));
    fixture.respond_snap(1, 21, None);
    fixture.assert_ok();
    // A deposed leader reads locally.
    fixture.command(2, &snap(22));
    fixture.respond_snap(2, 22, None);
    fixture.broken("S14", 2);
}

#[test]
fn read_may_include_writes_applied_after_its_request() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 6);
    fixture.command(1, &snap(21));
    fixture.command(1, &snap(22));
    let earlier = holding(&[("k", "a")]);
    fixture.apply(1, 7, 7);
    fixture.respond_snap(1, 21, None);
    fixture.respond_snap(1, 22, Some(&earlier));
    fixture.assert_ok();
    // The earlier state is no longer allowed once a client has seen the later one.
    fixture.command(1, &snap(23));
    fixture.respond_snap(1, 23, Some(&earlier));
    fixture.broken("S14", 1);
}

#[test]
fn lease_read_may_lag_until_a_client_has_seen_newer_data() {
    let mut fixture = fixture();
    fixture.checker.world.lease_reads = true;
    fixture.apply(1, 6, 6);
    fixture.apply(2, 6, 7);
    fixture.command(1, &snap(21));
    fixture.respond_snap(1, 21, None);
    fixture.assert_ok();
    fixture.command(2, &snap(22));
    fixture.respond_snap(2, 22, None);
    fixture.command(1, &snap(23));
    fixture.respond_snap(1, 23, None);
    fixture.broken("S14", 1);
}

#[test]
fn a_read_may_show_committed_data_that_is_ahead_of_the_applied_index() {
    let mut fixture = fixture();
    fixture.apply_corrupted(1, 6, 7, |batch| put_apply(batch, 6, (INIT, INIT)));
    for id in [21, 22] {
        fixture.command(1, &snap(id));
        fixture.respond_snap(1, id, None);
    }
    fixture.assert_ok();
    assert_eq!(fixture.checker.committed(REGION), 7);
}

#[test]
fn read_must_match_the_state_at_some_log_index() {
    let mut fixture =
        Fixture::with_entries(vec![put(1, "k", "a"), put(2, "l", "b"), put(3, "k", "c"), put(4, "l", "d")]);
    fixture.apply(1, 6, 6);
    fixture.command(1, &snap(21));
    fixture.apply(1, 7, 9);
    fixture.respond_snap(1, 21, Some(&holding(&[("k", "a"), ("l", "d")])));
    fixture.broken("S15", 1);
}

#[test]
fn read_must_return_the_region_as_of_its_log_index() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 7);
    fixture.command(1, &snap(21));
    fixture.region.end_key = "z".into();
    fixture.respond_snap(1, 21, None);
    fixture.broken("S15", 1);
}

#[test]
fn a_proposal_that_another_leader_overwrote_is_stale() {
    let mut fixture = Fixture::new();
    fixture.command(1, &put(9, "k", "z"));
    fixture.append(1, &entries(6, 6, vec![put(9, "k", "z")]), (6, 11));
    let log = entries(7, 6, vec![put(1, "k", "a")]);
    for store in [2, 3, 1] {
        fixture.append(store, &log, (7, 12));
        fixture.sync(store);
    }
    fixture.apply(1, 6, 6);
    fixture.reject(1, 9, Error { stale_command: Some(StaleCommand {}), ..Error::default() });
    fixture.assert_ok();
    assert_eq!(fixture.checker.committed(1), INIT + 1);
}

#[test]
fn read_through_the_log_sees_the_preceding_entries() {
    let requests = || vec![put(1, "k", "a"), snap(21), put(2, "k", "b")];
    let mut fixture = Fixture::with_entries(requests());
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 8);
    fixture.respond_snap(1, 21, Some(&holding(&[("k", "a")])));
    fixture.assert_ok();
    // Entries of the same round were still waiting to be written.
    let mut fixture = Fixture::with_entries(requests());
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 8);
    fixture.respond_snap(1, 21, Some(&holding(&[])));
    fixture.broken("S14", 1);
}

#[test]
fn a_read_through_the_log_reports_the_term_of_its_entry() {
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a"), snap(21)]);
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 7);
    fixture.respond_snap_in_term(1, 21, None, 8);
    fixture.broken("S15", 1);
}

#[test]
fn an_overwritten_command_may_wait_until_its_index_is_applied() {
    let mut fixture = Fixture::new();
    fixture.command(1, &put(9, "k", "z"));
    fixture.write_state(1, (7, 12, INIT), INIT);
    fixture.checker.end_of_run();
    fixture.assert_ok();
}
