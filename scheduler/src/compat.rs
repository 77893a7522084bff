//! The names that earlier releases gave to renamed items. Programs and students' solutions may use them.

use crate::loads::Loads;
use crate::regions::RegionInfo;

#[doc(hidden)]
pub fn weight(info: &RegionInfo) -> u64 {
    crate::plans::weight(info)
}

#[doc(hidden)]
pub fn are_same(one: &RegionInfo, other: &RegionInfo) -> bool {
    one.leader == other.leader && one.region.peers == other.region.peers && weight(one) == weight(other)
}

#[doc(hidden)]
impl Loads {
    pub fn add(&mut self, info: &RegionInfo) {
        self.add_region(&info.region, info.leader, info.bytes)
    }

    pub fn remove(&mut self, info: &RegionInfo) {
        self.remove_region(&info.region, info.leader, info.bytes)
    }
}
