//! Tests of read commands that are replicated through the Raft log, as writes are.

use kv::engine::Cf;
use kv::raftstore::msg::RegionSnapshot;

use crate::check::words::describe_region;
use crate::unit::fixture::ask::{Answer, Ask};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{INIT, command, get, get_cf, put, put_cf, put_entry, region, snap};
use crate::unit::{Check, Promise, ensure};

/// Returns the values that a command's gets found.
fn get_results(reply: &Ask) -> Vec<String> {
    let responses = reply.response().map_or_else(Vec::new, |response| response.responses);
    let value = |item: &proto::raft_cmdpb::Response| {
        item.get
            .as_ref()
            .map_or("no value".to_owned(), |get| String::from_utf8_lossy(&get.value).into_owned())
    };
    responses.iter().map(value).collect()
}

fn expect_snapshot(reply: &Ask, promise: &Promise) -> Check<RegionSnapshot> {
    match reply.answer() {
        Some(Answer::Said(result, _)) if result.snapshot.is_some() => {
            result.snapshot.ok_or_else(|| promise.broken("no snapshot".to_owned()))
        }
        _ => Err(promise.broken(format!("a Snap request got {}, without a snapshot", reply.describe()))),
    }
}

fn value_in_snapshot(view: &RegionSnapshot, key: &str) -> Option<String> {
    let value = view.snapshot.get(Cf::Default, key.as_bytes()).ok().flatten();
    value.map(|value| String::from_utf8_lossy(&value).into_owned())
}

/// > They see the writes of all earlier entries, and of no later ones.
const READS_IN_LOG_ORDER: Promise = Promise::new(
    "kv::raftstore::operation::read::Apply::exec_read",
    "a read sees exactly the writes of the entries before it, even if later entries are applied together \
     with it",
    "a client would miss its own acknowledged write, or see a later one",
);

/// Tests that a read sees exactly the writes that precede it in the log, when interleaved writes and reads
/// are proposed, committed and applied together.
pub fn reads_take_their_turn() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(command(&[put("a", "0")]));
    store.replicate()?;
    let reads: Vec<[Ask; 3]> = (1..=3)
        .map(|n| {
            store.submit(command(&[put("a", &n.to_string()), put(&format!("k{n}"), "v")]));
            let gets = command(&[get("a"), get(&format!("k{n}")), get(&format!("k{}", n + 1))]);
            let multi_get = store.submit(gets);
            let snap = store.submit(command(&[snap()]));
            let single_get = store.submit(command(&[get("a")]));
            [multi_get, snap, single_get]
        })
        .collect();
    store.replicate()?;
    for (n, [multi_get, snap, single_get]) in (1..=3).zip(&reads) {
        let value = n.to_string();
        let seen = get_results(multi_get);
        ensure!(
            READS_IN_LOG_ORDER,
            seen == [value.as_str(), "v", ""],
            "after put {n} of 3, reading the keys a, k{n} and k{} returns {seen:?}; the client got {}",
            n + 1,
            multi_get.describe()
        );
        let view = expect_snapshot(snap, &READS_IN_LOG_ORDER)?;
        let seen = (value_in_snapshot(&view, "a"), value_in_snapshot(&view, &format!("k{}", n + 1)));
        ensure!(
            READS_IN_LOG_ORDER,
            seen == (Some(value.clone()), None),
            "a snapshot after put {n} of 3 shows {seen:?}"
        );
        ensure!(
            READS_IN_LOG_ORDER,
            get_results(single_get) == [value.as_str()],
            "a later read of a returns {:?}",
            get_results(single_get)
        );
    }
    Ok(())
}

/// > Returns a response of the matching type for each read, and a snapshot of the data for a `Snap`.
///
/// > A get reads the column family that it names, and yields an empty value if the key is missing.
const READS_NAMED_CF: Promise = Promise::new(
    "kv::raftstore::operation::read::Apply::exec_read, kv::raftstore::operation::read::serve",
    "a get reads the column family that it names; a missing key yields an empty value, not an error",
    "clients would find locks where they look for values, or retry forever",
);

pub fn get_reads_its_family() -> Check {
    let mut store = Setup::new(1).start_as_leader()?;
    store.submit(command(&[
        put_cf("default", "k", "d"),
        put_cf("lock", "k", "l"),
        put_cf("write", "w", "w"),
    ]));
    store.run_until_idle()?;
    let gets = [
        get_cf("", "k"),
        get_cf("lock", "k"),
        get_cf("write", "k"),
        get_cf("write", "w"),
        get_cf("default", "w"),
    ];
    let reply = store.submit(command(&gets));
    store.run_until_idle()?;
    let seen = get_results(&reply);
    ensure!(
        READS_NAMED_CF,
        seen == ["d", "l", "", "w", ""],
        "gets of default/k, lock/k, write/k, write/w and default/w return {seen:?}; the client got {}",
        reply.describe()
    );
    Ok(())
}

/// > They see the writes of all earlier entries, and of no later ones.
///
/// > The region's applied index when the view was taken.
///
/// > The region's key range and epoch at the moment when the engine snapshot for this read was taken.
const SNAPSHOT_READ: Promise = Promise::new(
    "kv::raftstore::operation::read::Apply::exec_read, kv::raftstore::msg::RegionSnapshot",
    "a Snap returns the data, region and applied index as of its own log position, and later writes do not \
     change them",
    "a client that reads several keys would see them at different moments, or the snapshot would misreport \
     its position",
);

pub fn snap_stands_still() -> Check {
    let mut store = Setup::new(1).start_as_leader()?;
    store.submit(command(&[put("a", "1")]));
    let reply = store.submit(command(&[snap()]));
    store.run_until_idle()?;
    let read_index = store.last_index();
    store.submit(command(&[put("a", "2"), put("b", "2")]));
    store.run_until_idle()?;
    let view = expect_snapshot(&reply, &SNAPSHOT_READ)?;
    let seen = (value_in_snapshot(&view, "a"), value_in_snapshot(&view, "b"));
    ensure!(
        SNAPSHOT_READ,
        seen == (Some("1".to_owned()), None),
        "the key a was put before the Snap request, and a and b were put after it; the snapshot should show \
         only the first put, but shows {seen:?}"
    );
    ensure!(
        SNAPSHOT_READ,
        *view.region == region(1),
        "the snapshot has the wrong region: {}",
        describe_region(&view.region)
    );
    // The read's own entry changes no data, so the applied index may or may not include it.
    let applied = view.applied_index;
    ensure!(
        SNAPSHOT_READ,
        applied == read_index || applied + 1 == read_index,
        "the Snap request is entry {read_index}, but the snapshot reports the applied index {applied}"
    );
    Ok(())
}

/// > A proposed command gets its result only after its entry has been committed and applied.
///
/// > A command succeeds only if the applied entry has both the index and the term with which the command was
/// > proposed.
const NO_DEPOSED_READ: Promise = Promise::new(
    "2b-store.md#propose, 2b-store.md#invariants-to-keep-in-mind",
    "a leader that does not yet know that it was deposed serves no read",
    "a client would read a value that an acknowledged write has replaced",
);

/// The test sends reads to a leader whose followers no longer respond, and then overwrites the reads' log
/// entries with a new leader's entry.
pub fn deposed_leader_answers_no_read() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(command(&[put("a", "old")]));
    store.replicate()?;
    let (term, base) = (store.term(), store.last_index());
    let reads = [store.submit(command(&[get("a")])), store.submit(command(&[snap()]))];
    let check_pending = |store: &Store, when: &str| -> Check {
        for read in &reads {
            let is_pending = read.answer().is_none();
            ensure!(NO_DEPOSED_READ, is_pending, "{when}; the client's read got {}", read.describe());
        }
        store.has_not_lied()
    };
    store.run_until_idle()?;
    check_pending(&store, "no follower has responded since the read arrived")?;
    store.run_ticks(3)?;
    check_pending(&store, "3 ticks passed, and no follower has responded since the read arrived")?;
    store.deliver_append(term + 1, (base, term), &[put_entry(base + 1, term + 1, "a", "new")], base + 1);
    store.run_until_idle()?;
    for read in reads {
        ensure!(
            NO_DEPOSED_READ,
            !read.succeeded(),
            "another leader has committed a write in place of the read; the client's read got {}",
            read.describe()
        );
    }
    Ok(())
}

/// > On the other peers no callback waits for the read, so its entry changes no data.
///
/// > Executes one entry, and then advances the applied index to it
const READ_CHANGES_NOTHING: Promise = Promise::new(
    "2b-store.md#read, kv::raftstore::operation::apply_committed::Apply::apply_entry",
    "applying a read entry changes nothing on a peer that has no pending command for it",
    "a follower would get stuck at the entry",
);

pub fn reads_of_others_are_passed_over() -> Check {
    use crate::unit::fixture::words::{apply_state, entry};
    let mut store = Setup::new(3).follower()?;
    let log =
        [put_entry(6, 6, "a", "1"), entry(7, 6, &command(&[get("a")])), entry(8, 6, &command(&[snap()]))];
    store.deliver_append(6, (INIT, 5), &log, 8);
    store.run_until_idle()?;
    let applied = apply_state(&store.data()).applied_index;
    ensure!(
        READ_CHANGES_NOTHING,
        applied == 8,
        "a put, a get and a Snap request were committed, so the applied index should be 8, but is {applied}"
    );
    Ok(())
}
