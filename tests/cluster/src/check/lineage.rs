//! A model of how admin commands change a region. It follows the course's book and does not use the store's
//! functions.

use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, PeerRole, Region};
use proto::raft_cmdpb::{AdminCmdType, ChangePeerRequest, RaftCmdRequest, SplitRequest};

/// A region after a command, and the regions that were split off from it.
#[derive(Clone, Debug, PartialEq)]
pub struct AdminOutcome {
    /// The region that the command was applied to.
    pub region: Region,
    /// The regions that the command split off.
    pub new_regions: Vec<Region>,
}

/// Returns whether `request` is a membership change or a split.
pub fn changes_region(request: &RaftCmdRequest) -> bool {
    let kind = request.admin_request.as_ref().map(|admin| admin.cmd_type());
    matches!(kind, Some(AdminCmdType::ChangePeer | AdminCmdType::Split | AdminCmdType::BatchSplit))
}

/// Returns the result of applying `request` to `region`, or `None` if the request is invalid or does not
/// change the region.
pub fn apply_admin_request(region: &Region, request: &RaftCmdRequest) -> Option<AdminOutcome> {
    let admin = request.admin_request.as_ref()?;
    match admin.cmd_type() {
        AdminCmdType::ChangePeer => Some(AdminOutcome {
            region: change_peer(region, admin.change_peer.as_ref()?)?,
            new_regions: Vec::new(),
        }),
        AdminCmdType::Split => {
            let split = admin.split.as_ref()?;
            split_region(region, std::slice::from_ref(split), split.right_derive)
        }
        AdminCmdType::BatchSplit => {
            let splits = admin.splits.as_ref()?;
            split_region(region, &splits.requests, splits.right_derive)
        }
        _ => None,
    }
}

/// Adds, removes or promotes one peer, and increments `conf_ver`. Returns `None` if the change is invalid.
fn change_peer(region: &Region, change: &ChangePeerRequest) -> Option<Region> {
    let peer = change.peer?;
    let mut after = region.clone();
    let known = after.peers.iter().position(|other| other.id == peer.id && other.store_id == peer.store_id);
    let role = match ConfChangeType::try_from(change.change_type).ok()? {
        ConfChangeType::RemoveNode => None,
        ConfChangeType::AddNode => Some(PeerRole::Voter as i32),
        ConfChangeType::AddLearnerNode => Some(PeerRole::Learner as i32),
    };
    match (known, role) {
        (Some(at), None) => _ = after.peers.remove(at),
        (Some(at), Some(role)) => {
            let is_promoted = after.peers[at].is_learner() && role == PeerRole::Voter as i32;
            after.peers[at].role = is_promoted.then_some(role)?;
        }
        (None, Some(role)) => {
            let is_taken =
                after.peers.iter().any(|other| other.id == peer.id || other.store_id == peer.store_id);
            after.peers.push((!is_taken).then_some(Peer { role, ..peer })?);
        }
        (None, None) => return None,
    }
    after.region_epoch.get_or_insert_default().conf_ver += 1;
    after.peers.iter().any(|peer| !peer.is_learner()).then_some(after)
}

/// Splits `region` at each key in `cuts`, and increases the `version` of all parts by the number of new
/// regions. The original region keeps the last part if `right_derive` is set, and otherwise the first.
/// Returns `None` if the split is invalid.
fn split_region(region: &Region, cuts: &[SplitRequest], right_derive: bool) -> Option<AdminOutcome> {
    let mut edges = vec![region.start_key.clone()];
    edges.extend(cuts.iter().map(|cut| cut.split_key.clone()));
    let is_before_end = |key: &[u8]| region.end_key.is_empty() || key < &region.end_key[..];
    let is_whole = edges.is_sorted_by(|a, b| a < b)
        && edges[1..].iter().all(|key| is_before_end(key))
        && cuts.iter().all(|cut| cut.new_peer_ids.len() == region.peers.len());
    if !is_whole || cuts.is_empty() {
        return None;
    }
    let mut epoch = region.region_epoch.unwrap_or_default();
    epoch.version += cuts.len() as u64;
    edges.push(region.end_key.clone());
    let mut parts: Vec<Region> = edges
        .windows(2)
        .map(|ends| Region {
            start_key: ends[0].clone(),
            end_key: ends[1].clone(),
            region_epoch: Some(epoch),
            ..region.clone()
        })
        .collect();
    let old = parts.remove(if right_derive { cuts.len() } else { 0 });
    for (part, cut) in parts.iter_mut().zip(cuts) {
        part.id = cut.new_region_id;
        part.peers.iter_mut().zip(&cut.new_peer_ids).for_each(|(peer, id)| peer.id = *id);
    }
    Some(AdminOutcome { region: old, new_regions: parts })
}

#[cfg(test)]
mod tests {
    use proto::metapb::RegionEpoch;
    use proto::raft_cmdpb::{AdminRequest, BatchSplitRequest};

    use super::*;

    fn region() -> Region {
        Region {
            id: 1,
            start_key: "b".into(),
            end_key: "y".into(),
            region_epoch: Some(RegionEpoch { conf_ver: 3, version: 5 }),
            peers: vec![Peer::voter(11, 1), Peer::learner(12, 2)],
        }
    }

    fn change(kind: ConfChangeType, peer: Peer) -> Option<Vec<Peer>> {
        let change_peer = Some(ChangePeerRequest { change_type: kind.into(), peer: Some(peer) });
        let cmd_type = AdminCmdType::ChangePeer.into();
        let admin_request = Some(AdminRequest { cmd_type, change_peer, ..AdminRequest::default() });
        let request = RaftCmdRequest { admin_request, ..RaftCmdRequest::default() };
        let AdminOutcome { region, new_regions: born } = apply_admin_request(&region(), &request)?;
        assert_eq!((region.region_epoch.unwrap().conf_ver, born.len()), (4, 0));
        Some(region.peers)
    }

    #[test]
    fn members_come_and_go_one_by_one() {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let (a, b, c) = (Peer::voter(11, 1), Peer::learner(12, 2), Peer::voter(13, 3));
        assert_eq!(change(AddNode, c), Some(vec![a, b, c]));
        assert_eq!(change(AddNode, b), Some(vec![a, Peer::voter(12, 2)]));
        assert_eq!(change(RemoveNode, b), Some(vec![a]));
        for (kind, peer) in [
            (AddNode, a),
            (AddLearnerNode, a),
            (RemoveNode, c),
            (RemoveNode, a),
            (AddNode, Peer::voter(14, 1)),
        ] {
            assert_eq!(change(kind, peer), None, "{kind:?} {peer:?}");
        }
    }

    fn split(keys: &[&'static str], right_derive: bool) -> Option<AdminOutcome> {
        let cut = |(n, key): (usize, &&'static str)| {
            let id = 2 + n as u64;
            let new_peer_ids = vec![id * 10 + 1, id * 10 + 2];
            SplitRequest { split_key: (*key).into(), new_region_id: id, new_peer_ids, ..Default::default() }
        };
        let requests = keys.iter().enumerate().map(cut).collect();
        let splits = Some(BatchSplitRequest { requests, right_derive });
        let cmd_type = AdminCmdType::BatchSplit.into();
        let admin_request = Some(AdminRequest { cmd_type, splits, ..AdminRequest::default() });
        apply_admin_request(&region(), &RaftCmdRequest { admin_request, ..RaftCmdRequest::default() })
    }

    #[test]
    fn a_range_is_cut_in_parts_of_one_version() {
        let ranges = |right_derive: bool| {
            let AdminOutcome { region, new_regions: born } = split(&["d", "m"], right_derive).unwrap();
            assert!(born.iter().all(|part| part.region_epoch == region.region_epoch));
            assert_eq!(region.region_epoch.unwrap().version, 7);
            let range = |part: &Region| (part.id, part.start_key.clone(), part.end_key.clone());
            std::iter::once(&region).chain(&born).map(range).collect::<Vec<_>>()
        };
        let part = |id: u64, start: &'static str, end: &'static str| (id, start.into(), end.into());
        assert_eq!(ranges(false), [part(1, "b", "d"), part(2, "d", "m"), part(3, "m", "y")]);
        assert_eq!(ranges(true), [part(1, "m", "y"), part(2, "b", "d"), part(3, "d", "m")]);
        for keys in [&["b"][..], &["y"], &["z"], &["m", "d"], &["m", "m"], &[]] {
            assert_eq!(split(keys, false), None, "{keys:?}");
        }
    }
}
