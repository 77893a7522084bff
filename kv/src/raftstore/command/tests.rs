//! Tests which requests are valid commands, and that parsing and encoding round-trip.

use proto::eraftpb::ConfChangeType;
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, BatchSplitRequest, ChangePeerRequest, CompactLogRequest, ComputeHashRequest,
    SplitRequest, TransferLeaderRequest, VerifyHashRequest,
};
use raft::LogId;

use super::*;
use crate::engine::KEY_BYTES_MAX;

fn header() -> RaftRequestHeader {
    RaftRequestHeader {
        region_id: 9,
        peer: Some(Peer::voter(10, 1)),
        region_epoch: Some(RegionEpoch { conf_ver: 3, version: 5 }),
        term: 6,
        uuid: "a name".into(),
    }
}

fn request(requests: Vec<Request>) -> RaftCmdRequest {
    RaftCmdRequest { header: Some(header()), requests, ..RaftCmdRequest::default() }
}

fn admin_cmd(admin: AdminRequest) -> RaftCmdRequest {
    RaftCmdRequest { admin_request: Some(admin), ..request(Vec::new()) }
}

fn admin(kind: AdminCmdType) -> AdminRequest {
    AdminRequest { cmd_type: kind.into(), ..AdminRequest::default() }
}

fn status_cmd(kind: StatusCmdType) -> RaftCmdRequest {
    let status = StatusRequest { cmd_type: kind.into(), ..StatusRequest::default() };
    RaftCmdRequest { status_request: Some(status), ..request(Vec::new()) }
}

fn put(cf: &str, key: &[u8]) -> Request {
    let put = PutRequest { cf: cf.to_owned(), key: Bytes::copy_from_slice(key), value: "v".into() };
    Request { cmd_type: CmdType::Put.into(), put: Some(put), ..Request::default() }
}

fn delete(cf: &str, key: &[u8]) -> Request {
    let delete = DeleteRequest { cf: cf.to_owned(), key: Bytes::copy_from_slice(key) };
    Request { cmd_type: CmdType::Delete.into(), delete: Some(delete), ..Request::default() }
}

fn delete_range(cf: &str) -> Request {
    let range = DeleteRangeRequest { cf: cf.to_owned(), start_key: "a".into(), end_key: Bytes::new() };
    Request { cmd_type: CmdType::DeleteRange.into(), delete_range: Some(range), ..Request::default() }
}

fn get(cf: &str, key: &[u8]) -> Request {
    let get = GetRequest { cf: cf.to_owned(), key: Bytes::copy_from_slice(key) };
    Request { cmd_type: CmdType::Get.into(), get: Some(get), ..Request::default() }
}

fn snap() -> Request {
    Request { cmd_type: CmdType::Snap.into(), ..Request::default() }
}

fn request_of_kind(kind: CmdType) -> Request {
    Request { cmd_type: kind.into(), ..Request::default() }
}

fn body(request: RaftCmdRequest) -> CommandBody {
    Command::parse(request).unwrap().body
}

/// Returns the error message with which an invalid request is rejected.
fn rejection_reason(request: RaftCmdRequest) -> String {
    match Command::parse(request.clone()) {
        Err(Error::Invalid(reason)) => reason,
        other => panic!("{request:?} came to {other:?}"),
    }
}

/// Returns a request for every kind of command.
fn all_requests() -> Vec<RaftCmdRequest> {
    let compact_log = Some(CompactLogRequest { compact_index: 7, compact_term: 6 });
    let transfer_leader = Some(TransferLeaderRequest { peer: Some(Peer::voter(20, 2)) });
    let compute_hash = Some(ComputeHashRequest {});
    let verify_hash = Some(VerifyHashRequest { index: 7, hash: "sum".into() });
    let mut compact = admin_cmd(AdminRequest { compact_log, ..admin(AdminCmdType::CompactLog) });
    compact.header.as_mut().unwrap().region_epoch = None;
    vec![
        request(vec![put("default", b"a"), delete("lock", b"b"), delete_range("write"), put("write", b"a")]),
        request(vec![get("default", b"a"), Request { snap: Some(SnapRequest {}), ..snap() }]),
        compact,
        admin_cmd(AdminRequest { transfer_leader, ..admin(AdminCmdType::TransferLeader) }),
        change_peer(ConfChangeType::AddLearnerNode, Peer::voter(40, 4)),
        batch_split(&[("g", 20, 21), ("m", 30, 31)]),
        admin_cmd(AdminRequest { compute_hash, ..admin(AdminCmdType::ComputeHash) }),
        admin_cmd(AdminRequest { verify_hash, ..admin(AdminCmdType::VerifyHash) }),
    ]
}

fn change_peer(change_type: ConfChangeType, peer: Peer) -> RaftCmdRequest {
    let change_peer = Some(ChangePeerRequest { change_type: change_type.into(), peer: Some(peer) });
    admin_cmd(AdminRequest { change_peer, ..admin(AdminCmdType::ChangePeer) })
}

/// Builds a batch split request from split keys, each with a new region id and the id of its only peer.
fn batch_split(cuts: &[(&'static str, u64, u64)]) -> RaftCmdRequest {
    let requests = cuts.iter().map(|(key, new_region_id, peer_id)| SplitRequest {
        split_key: (*key).into(),
        new_region_id: *new_region_id,
        new_peer_ids: vec![*peer_id],
        right_derive: false,
    });
    let splits = Some(BatchSplitRequest { requests: requests.collect(), right_derive: true });
    admin_cmd(AdminRequest { splits, ..admin(AdminCmdType::BatchSplit) })
}

#[test]
fn parsing_keeps_the_header_and_body() {
    let write = Command::parse(all_requests().remove(0)).unwrap();
    let CommandHeader { region_id, peer, epoch, term, uuid } = &write.header;
    assert_eq!((*region_id, peer.id, peer.store_id, *term), (9, 10, 1, 6));
    assert_eq!((epoch.conf_ver, epoch.version, &uuid[..]), (3, 5, &b"a name"[..]));
    let expected = [
        Modify::Put { cf: Cf::Default, key: "a".into(), value: "v".into() },
        Modify::Delete { cf: Cf::Lock, key: "b".into() },
        Modify::DeleteRange { cf: Cf::Write, start: "a".into(), end: Bytes::new() },
        Modify::Put { cf: Cf::Write, key: "a".into(), value: "v".into() },
    ];
    assert_eq!(*write.body(), CommandBody::Write(expected.into()));
    let reads = vec![ReadOp::Get { cf: Cf::Default, key: "a".into() }, ReadOp::Snap];
    assert_eq!(body(all_requests().remove(1)), CommandBody::Read(reads));
    let compact = AdminCommand::CompactLog(LogId { term: 6, index: 7 });
    assert_eq!(body(all_requests().remove(2)), CommandBody::Admin(compact));
    let transfer = AdminCommand::TransferLeader { to: Peer::voter(20, 2) };
    assert_eq!(body(all_requests().remove(3)), CommandBody::Admin(transfer));
    let query = status_cmd(StatusCmdType::RegionDetail);
    assert_eq!(body(query), CommandBody::Status(StatusQuestion::RegionDetail));
}

#[test]
fn parsing_and_encoding_round_trip() {
    for request in all_requests() {
        let command = Command::parse(request.clone()).unwrap();
        assert_eq!(command.to_request(), request);
        assert_eq!(command.encode(), request.encode_to_vec());
    }
    for query in [StatusCmdType::RegionLeader, StatusCmdType::RegionDetail] {
        let command = Command::parse(status_cmd(query)).unwrap();
        assert_eq!(Command::parse(command.to_request()).unwrap(), command);
    }
}

#[test]
fn each_kind_of_command_depends_on_its_part_of_the_epoch() {
    let (range, members, both, none) =
        (EpochParts::RANGE, EpochParts::MEMBERS, EpochParts::BOTH, EpochParts::NONE);
    let parts = [range, range, none, both, members, both, none, none];
    for (mut request, parts) in all_requests().into_iter().zip(parts) {
        assert_eq!(body(request.clone()).epoch_parts(), parts);
        request.header.as_mut().unwrap().region_epoch = None;
        assert_eq!(Command::parse(request).is_ok(), parts == EpochParts::NONE, "without an epoch: {parts:?}");
    }
    let mut query = status_cmd(StatusCmdType::RegionLeader);
    query.header.as_mut().unwrap().region_epoch = None;
    assert!(Command::parse(query).is_ok());
}

#[test]
fn command_without_region_peer_or_epoch_is_rejected() {
    let with_header = |change: fn(&mut RaftRequestHeader)| {
        let mut request = all_requests().remove(0);
        change(request.header.as_mut().unwrap());
        request
    };
    rejection_reason(RaftCmdRequest { header: None, ..all_requests().remove(0) });
    rejection_reason(with_header(|header| header.peer = None));
    rejection_reason(with_header(|header| header.region_epoch = None));
    let no_region = Command::parse(with_header(|header| header.region_id = 0));
    assert!(matches!(no_region, Err(Error::RegionNotFound(0))), "{no_region:?}");
}

#[test]
fn empty_command_or_mixed_request_kinds_are_rejected() {
    rejection_reason(request(vec![]));
    rejection_reason(request(vec![put("", b"a"), get("", b"a")]));
    rejection_reason(request(vec![snap(), delete("", b"a")]));
    let admin_only = all_requests().remove(2);
    rejection_reason(RaftCmdRequest { requests: vec![put("", b"a")], ..admin_only.clone() });
    let status_request = status_cmd(StatusCmdType::RegionLeader).status_request;
    rejection_reason(RaftCmdRequest { status_request, requests: vec![get("", b"a")], ..request(vec![]) });
    rejection_reason(RaftCmdRequest { status_request, ..admin_only });
}

#[test]
fn unknown_command_type_or_missing_arguments_are_rejected() {
    for kind in [CmdType::Invalid, CmdType::Get, CmdType::Put, CmdType::Delete, CmdType::DeleteRange] {
        rejection_reason(request(vec![request_of_kind(kind)]));
        rejection_reason(request(vec![put("", b"a"), request_of_kind(kind)]));
    }
    rejection_reason(request(vec![Request { cmd_type: 99, ..put("", b"a") }]));
    for kind in [
        AdminCmdType::InvalidAdmin,
        AdminCmdType::CompactLog,
        AdminCmdType::TransferLeader,
        AdminCmdType::Split,
        AdminCmdType::BatchSplit,
        AdminCmdType::ChangePeer,
        AdminCmdType::VerifyHash,
    ] {
        rejection_reason(admin_cmd(admin(kind)));
    }
    let no_target = Some(TransferLeaderRequest { peer: None });
    rejection_reason(admin_cmd(AdminRequest {
        transfer_leader: no_target,
        ..admin(AdminCmdType::TransferLeader)
    }));
    let no_term = Some(CompactLogRequest { compact_index: 7, compact_term: 0 });
    rejection_reason(admin_cmd(AdminRequest { compact_log: no_term, ..admin(AdminCmdType::CompactLog) }));
    rejection_reason(status_cmd(StatusCmdType::InvalidStatus));
}

#[test]
fn split_requires_ascending_keys_and_distinct_nonzero_ids() {
    let single_split =
        SplitRequest { split_key: "g".into(), new_region_id: 20, new_peer_ids: vec![21], right_derive: true };
    let single_split = admin_cmd(AdminRequest { split: Some(single_split), ..admin(AdminCmdType::Split) });
    let CommandBody::Admin(AdminCommand::Split(split)) = body(single_split) else { panic!("it is a split") };
    let cut = Cut { key: "g".into(), region_id: 20, peer_ids: vec![21] };
    assert_eq!(split, Split { cuts: vec![cut], right_derive: true });
    for invalid_splits in [
        &[][..],
        &[("", 20, 21)],
        &[("m", 20, 21), ("g", 30, 31)],
        &[("g", 20, 21), ("g", 30, 31)],
        &[("g", 0, 21)],
        &[("g", 20, 0)],
        &[("g", 20, 21), ("m", 20, 31)],
        &[("g", 20, 21), ("m", 30, 20)],
    ] {
        rejection_reason(batch_split(invalid_splits));
    }
}

#[test]
fn membership_change_requires_a_valid_peer_and_change_type() {
    rejection_reason(change_peer(ConfChangeType::AddNode, Peer::voter(0, 4)));
    rejection_reason(change_peer(ConfChangeType::RemoveNode, Peer::voter(40, 0)));
    let mut unknown_type = change_peer(ConfChangeType::AddNode, Peer::voter(40, 4));
    unknown_type.admin_request.as_mut().unwrap().change_peer.as_mut().unwrap().change_type = 99;
    rejection_reason(unknown_type);
}

#[test]
fn invalid_keys_and_column_families_are_rejected() {
    let longest = vec![b'k'; KEY_BYTES_MAX];
    let too_long = vec![b'k'; KEY_BYTES_MAX + 1];
    for make_request in [put, delete, get] {
        body(request(vec![make_request("", &longest)]));
        for key in [&b""[..], &too_long] {
            let reason = rejection_reason(request(vec![make_request("", b"a"), make_request("", key)]));
            assert!(reason.contains(&format!("invalid key of {} bytes", key.len())), "{reason}");
        }
        for cf in ["raft", "colour", "Default"] {
            assert!(rejection_reason(request(vec![make_request(cf, b"a")])).contains("column family"));
        }
    }
    rejection_reason(request(vec![delete_range("raft")]));
    let without_cf = body(request(vec![put("", b"a")]));
    assert_eq!(without_cf, body(request(vec![put("default", b"a")])), "no name means default");
}

#[test]
fn command_new_validates_like_parse() {
    let key = Bytes::from_static(b"a");
    let invalid_bodies = [
        CommandBody::Read(Vec::new()),
        CommandBody::Write(Vec::new()),
        CommandBody::Read(vec![ReadOp::Get { cf: Cf::Raft, key: key.clone() }]),
        CommandBody::Read(vec![ReadOp::Snap, ReadOp::Get { cf: Cf::Default, key: Bytes::new() }]),
        CommandBody::Write(vec![Modify::Put { cf: Cf::Raft, key: key.clone(), value: key.clone() }]),
        CommandBody::Write(vec![Modify::Delete { cf: Cf::Raft, key: key.clone() }]),
        CommandBody::Write(vec![Modify::DeleteRange { cf: Cf::Raft, start: key.clone(), end: key }]),
        CommandBody::Write(vec![Modify::Delete { cf: Cf::Lock, key: Bytes::new() }]),
    ];
    for body in invalid_bodies {
        let result = Command::new(header(), body);
        assert!(matches!(result, Err(Error::Invalid(_))), "{result:?}");
    }
}
