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
fn a_write_is_answered_once_it_is_applied_here() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 7);
    fixture.answer(1, 1);
    fixture.checker.end_of_run();
    fixture.fine();
}

#[test]
fn a_write_is_not_answered_before_it_is_applied_here() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.answer(1, 1);
    fixture.broken("S13", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(2, "k", "b"));
    fixture.apply(2, 6, 7);
    fixture.apply(1, 6, 6);
    fixture.answer(1, 2);
    fixture.broken("S13", 1);
}

#[test]
fn an_answer_is_for_this_very_command() {
    let mut fixture = fixture();
    // Command 9 was overwritten by another leader; its callback was found by index alone.
    fixture.command(1, &put(9, "k", "z"));
    fixture.apply(1, 6, 7);
    fixture.answer(1, 9);
    fixture.broken("S13", 1);
}

#[test]
fn a_refused_write_has_no_effect() {
    let mut fixture = fixture();
    fixture.command(1, &put(9, "k", "z"));
    fixture.refuse(1, 9, not_leader());
    fixture.apply(1, 6, 7);
    fixture.fine();

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.refuse(1, 1, Error { stale_command: Some(StaleCommand {}), ..Error::default() });
    fixture.fine();
    fixture.apply(1, 6, 7);
    fixture.broken("S13", 1);

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 7);
    fixture.refuse(1, 1, not_leader());
    fixture.broken("S13", 1);
}

#[test]
fn an_error_that_promises_nothing_leaves_all_open() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.refuse(1, 1, Error { message: "who knows".to_owned(), ..Error::default() });
    fixture.apply(1, 6, 7);
    fixture.fine();

    let mut fixture = self::fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.refuse(1, 1, Error::default());
    fixture.broken("S12", 1);
}

#[test]
fn a_callback_is_not_forgotten_dropped_or_called_twice() {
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
    fixture.answer(1, 1);
    fixture.answer(1, 1);
    fixture.broken("S12", 1);
}

#[test]
fn what_was_proposed_may_be_given_up_when_nobody_leads() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.checker.on_deserted(1, REGION);
    fixture.drop_callback(1, 1);
    fixture.fine();
    fixture.checker.on_time(1);
    fixture.command(1, &put(2, "k", "a"));
    fixture.drop_callback(1, 2);
    fixture.broken("S12", 1);
}

#[test]
fn a_store_that_stops_owes_no_answers() {
    let mut fixture = fixture();
    fixture.command(1, &put(1, "k", "a"));
    fixture.checker.on_stop(1);
    fixture.drop_callback(1, 1);
    fixture.open(1);
    fixture.apply(1, 6, 7);
    fixture.checker.end_of_run();
    fixture.fine();
}

#[test]
fn a_read_shows_at_least_what_was_committed_when_it_was_asked() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 7);
    fixture.apply(2, 6, 6);
    fixture.command(1, &snap(21));
    fixture.answer_snap(1, 21, None);
    fixture.fine();
    // A deposed leader reads locally.
    fixture.command(2, &snap(22));
    fixture.answer_snap(2, 22, None);
    fixture.broken("S14", 2);
}

#[test]
fn a_read_may_show_what_came_after_it_was_asked() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 6);
    fixture.command(1, &snap(21));
    fixture.command(1, &snap(22));
    let earlier = holding(&[("k", "a")]);
    fixture.apply(1, 7, 7);
    fixture.answer_snap(1, 21, None);
    fixture.answer_snap(1, 22, Some(&earlier));
    fixture.fine();
    // The earlier state is no longer allowed once a client has seen the later one.
    fixture.command(1, &snap(23));
    fixture.answer_snap(1, 23, Some(&earlier));
    fixture.broken("S14", 1);
}

#[test]
fn a_lease_reader_may_be_behind_others_until_a_client_knows() {
    let mut fixture = fixture();
    fixture.checker.world.lease_reads = true;
    fixture.apply(1, 6, 6);
    fixture.apply(2, 6, 7);
    fixture.command(1, &snap(21));
    fixture.answer_snap(1, 21, None);
    fixture.fine();
    fixture.command(2, &snap(22));
    fixture.answer_snap(2, 22, None);
    fixture.command(1, &snap(23));
    fixture.answer_snap(1, 23, None);
    fixture.broken("S14", 1);
}

#[test]
fn a_read_may_show_committed_data_that_is_ahead_of_the_applied_index() {
    let mut fixture = fixture();
    fixture.apply_spoilt(1, 6, 7, |batch| put_apply(batch, 6, (INIT, INIT)));
    for id in [21, 22] {
        fixture.command(1, &snap(id));
        fixture.answer_snap(1, id, None);
    }
    fixture.fine();
    assert_eq!(fixture.checker.committed(REGION), 7);
}

#[test]
fn a_read_shows_a_state_that_was() {
    let mut fixture =
        Fixture::with_entries(vec![put(1, "k", "a"), put(2, "l", "b"), put(3, "k", "c"), put(4, "l", "d")]);
    fixture.apply(1, 6, 6);
    fixture.command(1, &snap(21));
    fixture.apply(1, 7, 9);
    fixture.answer_snap(1, 21, Some(&holding(&[("k", "a"), ("l", "d")])));
    fixture.broken("S15", 1);
}

#[test]
fn a_read_has_the_region_of_its_moment() {
    let mut fixture = fixture();
    fixture.apply(1, 6, 7);
    fixture.command(1, &snap(21));
    fixture.region.end_key = "z".into();
    fixture.answer_snap(1, 21, None);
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
    fixture.refuse(1, 9, Error { stale_command: Some(StaleCommand {}), ..Error::default() });
    fixture.fine();
    assert_eq!(fixture.checker.committed(1), INIT + 1);
}

#[test]
fn a_read_through_the_log_sees_what_stands_before_it_there() {
    let requests = || vec![put(1, "k", "a"), snap(21), put(2, "k", "b")];
    let mut fixture = Fixture::with_entries(requests());
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 8);
    fixture.answer_snap(1, 21, Some(&holding(&[("k", "a")])));
    fixture.fine();
    // Entries of the same round were still waiting to be written.
    let mut fixture = Fixture::with_entries(requests());
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 8);
    fixture.answer_snap(1, 21, Some(&holding(&[])));
    fixture.broken("S14", 1);
}

#[test]
fn a_read_through_the_log_reports_the_term_of_its_entry() {
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a"), snap(21)]);
    fixture.command(1, &snap(21));
    fixture.apply(1, 6, 7);
    fixture.answer_snap_of(1, 21, None, 8);
    fixture.broken("S15", 1);
}

#[test]
fn an_overwritten_command_may_wait_until_its_index_is_applied() {
    let mut fixture = Fixture::new();
    fixture.command(1, &put(9, "k", "z"));
    fixture.write_state(1, (7, 12, INIT), INIT);
    fixture.checker.end_of_run();
    fixture.fine();
}
