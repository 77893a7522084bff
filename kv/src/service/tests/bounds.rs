//! Tests the bounds of scans and range deletions: inside the region, outside it, at its boundaries, empty,
//! and reversed.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::kvrpcpb::{Context, RawDeleteRangeRequest, RawScanRequest};
use proto::metapb::Region;

use super::{callback_slot, take_result};
use crate::engine::{Cf, Engine, MemEngine, WriteBatch};
use crate::raftstore::msg::RegionSnapshot;
use crate::service::KvService;
use crate::storage::region_reader::RegionReader;
use crate::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};

/// The keys in the engine. They belong to the previous region, the tested region and the next region.
const KEYS: [&str; 8] = ["a", "c", "c0", "d", "e", "ez", "f", "g"];
/// The key ranges of the tested regions. An empty key means unbounded.
const REGIONS: [(&str, &str); 4] = [("c", "f"), ("", "f"), ("c", ""), ("", "")];
/// The keys that are used as start and end bounds.
const BOUNDS: [&str; 9] = ["", "a", "b", "c", "d", "e", "f", "f0", "z"];

/// A storage that serves one region of an engine that also holds other regions.
#[derive(Clone)]
struct OneRegion {
    engine: MemEngine,
    region: Region,
    written: Arc<Mutex<Vec<Modify>>>,
}

impl Storage for OneRegion {
    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        let (snapshot, region) = (self.engine.snapshot(), Arc::new(self.region.clone()));
        let view = RegionSnapshot { snapshot, region, term: 1, applied_index: 1 };
        callback(Ok(Box::new(RegionReader::new(view))));
    }

    fn async_write(&self, _: &Context, _: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        self.written.lock().unwrap().extend(modifies);
        callback(Ok(()));
    }

    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        Ok(KeyRange { start: self.region.start_key.clone(), end: self.region.end_key.clone() })
    }
}

fn one_region((start, end): (&'static str, &'static str)) -> OneRegion {
    let engine = MemEngine::new();
    let mut batch = WriteBatch::new();
    KEYS.iter().for_each(|key| batch.put(Cf::Default, key.as_bytes().to_vec(), "v"));
    engine.write(batch).unwrap();
    let region = Region { id: 2, start_key: start.into(), end_key: end.into(), ..Region::default() };
    OneRegion { engine, region, written: Arc::default() }
}

/// Returns whether `key` is in `start..end`. An empty `end` means no upper bound.
fn is_in_range(key: &str, (start, end): (&str, &str)) -> bool {
    key >= start && (end.is_empty() || key < end)
}

#[test]
fn a_scan_sees_the_keys_of_the_region_that_lie_between_its_bounds() {
    for region in REGIONS {
        let service = KvService::new(Arc::new(one_region(region)));
        for (lower, upper) in BOUNDS.iter().flat_map(|lower| BOUNDS.map(|upper| (*lower, upper))) {
            for reverse in [false, true] {
                let (start, end) = if reverse { (upper, lower) } else { (lower, upper) };
                let request = RawScanRequest {
                    start_key: start.into(),
                    end_key: end.into(),
                    limit: 100,
                    reverse,
                    ..RawScanRequest::default()
                };
                let (callback, slot) = callback_slot();
                service.raw_scan(request, callback);
                let scanned: Vec<Bytes> =
                    take_result(&slot).unwrap().kvs.into_iter().map(|pair| pair.key).collect();
                let mut expected = KEYS.to_vec();
                expected.retain(|key| is_in_range(key, region) && is_in_range(key, (lower, upper)));
                if reverse {
                    expected.reverse();
                }
                assert_eq!(
                    scanned, expected,
                    "region {region:?}, from {start:?} to {end:?}, reverse: {reverse}"
                );
            }
        }
    }
}

#[test]
fn empty_delete_range_bound_defaults_to_the_region_bound() {
    for region in REGIONS {
        for (start, end) in BOUNDS.iter().flat_map(|start| BOUNDS.map(|end| (*start, end))) {
            let storage = one_region(region);
            let service = KvService::new(Arc::new(storage.clone()));
            let request = RawDeleteRangeRequest {
                start_key: start.into(),
                end_key: end.into(),
                ..RawDeleteRangeRequest::default()
            };
            let (callback, slot) = callback_slot();
            service.raw_delete_range(request, callback);
            assert_eq!(take_result(&slot).unwrap(), Default::default());
            let deleted_keys =
                KEYS.into_iter().filter(|key| is_in_range(key, region) && is_in_range(key, (start, end)));
            let expected: Vec<Modify> =
                deleted_keys.map(|key| Modify::Delete { cf: Cf::Default, key: key.into() }).collect();
            let written = storage.written.lock().unwrap().clone();
            assert_eq!(written, expected, "region {region:?}, {start:?} to {end:?}");
        }
    }
}
