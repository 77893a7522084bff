//! Splits a raw scan into one request per region.
//!
//! Each request is an operation of its own in the history, because only a scan of one region is atomic.

use bytes::Bytes;
use proto::metapb::Region;

use crate::check::history::{Call, DataKey, Range};

/// Returns the key that determines which region receives the request `call`. The flag is `true` for a reverse
/// scan, which starts in the region that holds the keys just below the returned key.
pub fn routing_key(call: &Call) -> (Bytes, bool) {
    match call.keys() {
        Ok(DataKey { key, .. }) => (key.clone(), false),
        Err(Range { start, end, reverse, .. }) => {
            let backwards = *reverse && start < end;
            (if backwards { end.clone() } else { start.clone() }, backwards)
        }
    }
}

/// Splits `call` into the part that `region` can serve and the range that remains for other regions.
pub fn clip_to_region(call: &Call, region: &Region) -> (Call, Option<Range>) {
    let Call::Scan(range) = call else { return (call.clone(), None) };
    let (mut in_region, mut remaining) = (range.clone(), range.clone());
    let is_within_region = if range.reverse {
        in_region.start = range.start.clone().max(region.start_key.clone());
        remaining.end = in_region.start.clone();
        in_region.start == range.start
    } else if region.end_key.is_empty() || range.end <= region.end_key {
        true
    } else {
        in_region.end = region.end_key.clone();
        remaining.start = in_region.end.clone();
        false
    };
    (Call::Scan(in_region), (!is_within_region).then_some(remaining))
}

#[cfg(test)]
mod tests {
    use kv::engine::Cf;

    use super::*;

    fn scan(start: &'static str, end: &'static str, reverse: bool) -> Range {
        Range { cf: Cf::Default, start: start.into(), end: end.into(), limit: 9, reverse }
    }

    fn region(start: &'static str, end: &'static str) -> Region {
        Region { start_key: start.into(), end_key: end.into(), ..Region::default() }
    }

    #[test]
    fn scan_continues_from_the_region_boundary() {
        let cut = |range: Range, region: Region| match clip_to_region(&Call::Scan(range), &region) {
            (Call::Scan(in_region), remaining) => (in_region, remaining),
            other => panic!("{other:?}"),
        };
        let full_scan = scan("d", "m", false);
        assert_eq!(cut(full_scan.clone(), region("", "")), (full_scan.clone(), None));
        assert_eq!(cut(full_scan.clone(), region("a", "m")), (full_scan.clone(), None));
        assert_eq!(cut(full_scan, region("a", "f")), (scan("d", "f", false), Some(scan("f", "m", false))));
        assert_eq!(cut(scan("d", "m", true), region("", "m")), (scan("d", "m", true), None));
        assert_eq!(
            cut(scan("d", "m", true), region("f", "")),
            (scan("f", "m", true), Some(scan("d", "f", true)))
        );
    }
}
