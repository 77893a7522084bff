//! What `/metrics` has besides counters: peers, disk and process, as they are when somebody asks.

use std::fmt::{Result, Write};

use runtime::disk::{KV_DIR, RAFT_DIR, SNAP_DIR, capacity, used};
use runtime::numbers::{write_one, write_process};

use super::{Board, Disk, SERVING, Status};

/// All of it in Prometheus' text format. Waits for the disk.
pub fn render(status: &Status) -> String {
    let mut text = status.metrics.text();
    write(&mut text, status).expect("writing to a string cannot fail");
    text
}

fn write(text: &mut String, status: &Status) -> Result {
    let is_serving = f64::from(u8::from(status.board.phase() == SERVING));
    write_one(text, "gauge", "tinykv_serving", "1 while the store answers, as /healthz", is_serving)?;
    write_regions(text, &status.board)?;
    write_disk(text, &status.disk)?;
    write_process(text, status.started.elapsed())
}

fn write_regions(text: &mut String, board: &Board) -> Result {
    let peers = board.peers();
    let leaders = peers.iter().filter(|peer| peer.raft.role == raft::Role::Leader).count();
    write_one(text, "gauge", "tinykv_regions", "peers on this store", peers.len() as f64)?;
    write_one(text, "gauge", "tinykv_leaders", "peers that lead", leaders as f64)?;
    let (name, help) = ("tinykv_leader_changes_total", "times that a peer here heard of a new leader");
    write_one(text, "counter", name, help, board.leader_changes() as f64)?;
    for (name, help) in [
        ("term", "Raft term"),
        ("commit", "last committed entry"),
        ("applied", "last applied entry"),
        ("last", "last entry of the log"),
    ] {
        writeln!(text, "# HELP tinykv_raft_{name} {help}\n# TYPE tinykv_raft_{name} gauge")?;
        for peer in &peers {
            let value = match name {
                "term" => peer.raft.term,
                "commit" => peer.raft.commit,
                "applied" => peer.apply_state.applied_index,
                _ => peer.raft.last.index,
            };
            writeln!(text, "tinykv_raft_{name}{{region=\"{}\"}} {value}", peer.region.id)?;
        }
    }
    Ok(())
}

fn write_disk(text: &mut String, disk: &Disk) -> Result {
    if let Ok((all, free)) = capacity(&disk.path) {
        write_one(text, "gauge", "tinykv_disk_bytes", "size of the disk", all as f64)?;
        write_one(text, "gauge", "tinykv_disk_free_bytes", "room left on it", free as f64)?;
    }
    let help = "room below which writes are refused";
    write_one(text, "gauge", "tinykv_disk_reserve_bytes", help, disk.reserve_bytes as f64)?;
    let name = "tinykv_used_bytes";
    writeln!(text, "# HELP {name} what the store's files take on the disk\n# TYPE {name} gauge")?;
    for part in [KV_DIR, RAFT_DIR, SNAP_DIR] {
        writeln!(text, "{name}{{part=\"{part}\"}} {}", used(&disk.path.join(part)))?;
    }
    Ok(())
}
