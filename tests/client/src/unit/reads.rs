//! Reads without locks or faults. The monitor checks every result against the snapshot.

use harness::exact::Check;

use super::fixture::{CLIENT, get, run_case, scan};

pub fn gets_read_the_snapshot() -> Check {
    for splits in ["", "b d"] {
        run_case(splits, "a=1 b= c=3 d=4", |fixture| {
            fixture.commit_scripted("c")?;
            // The second transaction must see the commit that the first one must not see.
            for later_writes in ["a=5 c=6 d e=7", "b=8"] {
                fixture.begin(CLIENT, "")?;
                fixture.commit_scripted(later_writes)?;
                ["a", "b", "c", "d", "e"]
                    .into_iter()
                    .try_for_each(|key| fixture.run_expecting_success(CLIENT, get(key)).map(drop))?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

pub fn gets_read_own_writes() -> Check {
    for writes in ["a=2", "a", "a=", "a=2 a", "a a=2", "a=2 a=3", "b=2", "b=2 b"] {
        run_case("b", "a=1", |fixture| {
            fixture.begin(CLIENT, "")?;
            fixture.run_expecting_success(CLIENT, get("a"))?;
            fixture.write(CLIENT, writes)?;
            fixture.run_expecting_success(CLIENT, get("a"))?;
            fixture.run_expecting_success(CLIENT, get("b"))?;
            // A transaction that is dropped leaves nothing behind in its client.
            fixture.begin(CLIENT, "")?;
            fixture.run_expecting_success(CLIENT, get("a")).map(drop)
        })?;
    }
    Ok(())
}

/// Runs every scan over a few bounds and limits, in a transaction that has made `writes`.
fn check_scans(splits: &str, writes: &str) -> Check {
    const BOUNDS: [&str; 6] = ["", "b", "b\0", "c", "e", "g"];
    for (start, end) in BOUNDS.into_iter().flat_map(|start| BOUNDS.map(|end| (start, end))) {
        for limit in [0, 1, 2, 3, (u32::MAX as usize).saturating_add(1), usize::MAX] {
            run_case(splits, "a=1 b=2 b\0=3 c= e=5 f=6", |fixture| {
                fixture.begin(CLIENT, writes)?;
                fixture.commit_scripted("a=7 d=8 e")?;
                fixture.run_expecting_success(CLIENT, scan(start, end, limit)).map(drop)
            })?;
        }
    }
    Ok(())
}

pub fn scans_cross_regions() -> Check {
    // The last layout has regions without a visible key.
    ["", "b\0 e", "b d da e"].into_iter().try_for_each(|splits| check_scans(splits, ""))
}

pub fn scans_include_own_writes() -> Check {
    ["a b b\0 e", "aa=9 c=9 g=9 z=", "b d=9 e=9 x"]
        .into_iter()
        .try_for_each(|writes| check_scans("c", writes))
}
