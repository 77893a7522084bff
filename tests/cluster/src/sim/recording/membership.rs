//! Records the facts that decide whether a store drops a message, and why it destroys a peer.
//!
//! The store reports neither decision. The facts come from the message and from the receiver's last status.

use std::collections::{BTreeMap, BTreeSet};

use proto::metapb::Region;
use proto::raft_serverpb::RaftMessage;

use crate::sim::World;

/// The maximum number of removal notices that are listed for a destroyed peer. The newest are kept.
const NOTICES_MAX: usize = 3;

/// The messages to the peers that the recording has commented on.
#[derive(Default)]
pub struct MembershipRecording {
    /// The comments that are recorded, with the store index and the region id.
    comments: BTreeSet<(usize, u64, String)>,
    /// The notices that could make a peer destroy itself, oldest first, by peer id.
    removal_notices: BTreeMap<u64, Vec<String>>,
}

impl World<'_> {
    /// Notes that store `i` receives `message`. Unless it is simply from a member to that store's peer,
    /// returns the facts that decide whether it is dropped, and whether this is the first message with those
    /// facts.
    pub fn record_unusual_message(&mut self, i: usize, message: &RaftMessage) -> Option<(String, bool)> {
        let region_id = message.region_id;
        let [from, to] = [message.from_peer, message.to_peer].map(|peer| peer.unwrap_or_default().id);
        let comment = match self.peer_status(i, region_id) {
            None => format!("has no peer for messages from peer {from} to peer {to}"),
            Some(status) => {
                let local_peer_id = status.peer.id;
                if to > local_peer_id {
                    self.add_notice(local_peer_id, format!("a message for the newer peer {to}"));
                } else if to == local_peer_id && message.is_tombstone {
                    let source = format!("a tombstone message from peer {from}");
                    self.add_removal_notice(
                        i,
                        region_id,
                        &source,
                        message.region_epoch.unwrap_or_default().conf_ver,
                    );
                }
                describe_filter(message, local_peer_id, &status.region)?
            }
        };
        let is_first = self.recording.membership.comments.insert((i, region_id, comment.clone()));
        Some((comment, is_first))
    }

    /// Records that the scheduler tells store `i` that `peer_id` is not a member of its region at `conf_ver`.
    pub fn record_removal_by_scheduler(&mut self, i: usize, (region_id, peer_id): (u64, u64), conf_ver: u64) {
        if self.recorder.is_some()
            && self.peer_status(i, region_id).is_some_and(|status| status.peer.id == peer_id)
        {
            self.add_removal_notice(i, region_id, "the scheduler's notice of its removal", conf_ver);
        }
    }

    /// Describes the possible causes for the destruction of the peer `peer_id`.
    pub fn describe_destruction(&mut self, region_id: u64, peer_id: u64) -> String {
        let removal = self.lock_shared().checker.describe_removal(region_id, peer_id);
        match self.recording.membership.removal_notices.remove(&peer_id) {
            Some(notices) => format!("{removal}, and it had received {}", notices.join(", then ")),
            None => format!("{removal}, and it had received no notice of a removal"),
        }
    }

    fn add_removal_notice(&mut self, i: usize, region_id: u64, source: &str, conf_ver: u64) {
        let Some(status) = self.peer_status(i, region_id) else { return };
        let local_conf_ver = status.region.region_epoch.unwrap_or_default().conf_ver;
        self.add_notice(
            status.peer.id,
            format!("{source} (conf_ver {conf_ver}, its own was {local_conf_ver})"),
        );
    }

    fn add_notice(&mut self, peer_id: u64, notice: String) {
        let notices = self.recording.membership.removal_notices.entry(peer_id).or_default();
        notices.retain(|other| *other != notice);
        notices.push(notice);
        notices.drain(..notices.len().saturating_sub(NOTICES_MAX));
    }
}

/// Describes what the message filter of the peer `local_peer_id`, which knows `region`, must do with
/// `message`. Returns `None` if the recipient is right and the sender's membership raises no question.
fn describe_filter(message: &RaftMessage, local_peer_id: u64, region: &Region) -> Option<String> {
    let [from, to] = [message.from_peer, message.to_peer].map(|peer| peer.unwrap_or_default().id);
    if to != local_peer_id {
        return Some(format!(
            "must drop messages from peer {from} to peer {to}, because its peer is {local_peer_id}"
        ));
    }
    if message.message.is_none() || region.peers.is_empty() || region.peers.iter().any(|peer| peer.id == from)
    {
        return None;
    }
    let [message_epoch, local_epoch] =
        [message.region_epoch, region.region_epoch].map(Option::unwrap_or_default);
    let is_stale =
        message_epoch.conf_ver < local_epoch.conf_ver || message_epoch.version < local_epoch.version;
    Some(format!(
        "must {} messages from peer {from}, which it does not know as a member: they have conf_ver {} and \
         version {}, and its own are {} and {}",
        if is_stale { "drop" } else { "accept" },
        message_epoch.conf_ver,
        message_epoch.version,
        local_epoch.conf_ver,
        local_epoch.version
    ))
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, RegionEpoch};

    use super::*;

    #[test]
    fn description_of_a_filtered_message_has_its_peer_ids_and_epochs() {
        let epoch = |conf_ver| Some(RegionEpoch { conf_ver, version: 1 });
        let peers = vec![Peer::voter(11, 1), Peer::voter(12, 2)];
        let region = Region { peers, region_epoch: epoch(4), ..Region::default() };
        let describe = |from, to, conf_ver| {
            let message = RaftMessage {
                from_peer: Some(Peer::voter(from, 2)),
                to_peer: Some(Peer::voter(to, 1)),
                region_epoch: epoch(conf_ver),
                message: Some(proto::eraftpb::Message::default()),
                ..RaftMessage::default()
            };
            describe_filter(&message, 11, &region).unwrap_or_default()
        };
        assert_eq!(describe(12, 11, 3), "");
        assert_eq!(describe(12, 9, 4), "must drop messages from peer 12 to peer 9, because its peer is 11");
        assert!(describe(13, 11, 3).starts_with("must drop messages from peer 13"));
        assert!(describe(13, 11, 3).ends_with("conf_ver 3 and version 1, and its own are 4 and 1"));
        assert!(describe(13, 11, 4).starts_with("must accept messages from peer 13"));
    }
}
