//! Reserves loopback ports for servers that start later, or that restart at the same address.
//!
//! A port that was found by binding to port 0 is not safe for that purpose: as soon as the socket is closed,
//! the operating system may give the port to another program. This module therefore uses ports that the
//! operating system never assigns by itself. It divides them into blocks, and a process reserves a block by
//! binding a UDP socket to the block's first port. That socket excludes the other users of this module, does
//! not interfere with TCP, and disappears when the process exits.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

/// The ports to choose from. Linux assigns ports from 32768 upwards, macOS from 49152 upwards, and
/// `tinykv-ctl playground` uses 20161 and the ports just above it.
const PORTS: Range<u16> = 21_000..32_000;
/// The number of ports in a block.
const BLOCK_SIZE: u16 = 50;

/// The blocks that this process has reserved.
static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { sockets: Vec::new(), unused: 0..0 });

struct Reserved {
    /// One socket for each reserved block.
    sockets: Vec<UdpSocket>,
    /// The ports of the latest block that have not been returned yet.
    unused: Range<u16>,
}

impl Reserved {
    /// Returns the next reserved address at which no other program listens.
    fn next_address(&mut self) -> Result<SocketAddr> {
        loop {
            match self.unused.next().map(loopback) {
                Some(address) if TcpListener::bind(address).is_ok() => return Ok(address),
                Some(_) => {}
                None => self.reserve_block()?,
            }
        }
    }

    fn reserve_block(&mut self) -> Result<()> {
        // Starting at a different block in each process makes it unlikely that a new server receives
        // connections from the clients of a process that has just exited.
        let mut blocks: Vec<u16> = PORTS.step_by(BLOCK_SIZE.into()).collect();
        let start = std::process::id() as usize % blocks.len();
        blocks.rotate_left(start);
        let (first, socket) = blocks
            .into_iter()
            .find_map(|first| Some((first, UdpSocket::bind(loopback(first)).ok()?)))
            .with_context(|| format!("no loopback port in {PORTS:?} is free; stop other local clusters"))?;
        self.sockets.push(socket);
        self.unused = first..first + BLOCK_SIZE;
        Ok(())
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Returns `count` different free loopback addresses. They stay reserved until this process exits, so a
/// server can stop and start again at its address.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    (0..count).map(|_| reserved.next_address()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns a separate set of reservations, as another process has.
    fn another_process() -> Reserved {
        Reserved { sockets: Vec::new(), unused: 0..0 }
    }

    #[test]
    fn no_address_is_returned_twice_although_no_server_listens() {
        let mut other = another_process();
        let mut addresses = BTreeSet::new();
        for _ in 0..300 {
            addresses.extend(free_addresses(2).unwrap());
            addresses.insert(other.next_address().unwrap());
        }
        assert_eq!(addresses.len(), 900);
    }

    #[test]
    fn port_in_use_is_skipped() {
        let mut reserved = another_process();
        let first = reserved.next_address().unwrap();
        let _listener = TcpListener::bind(first).unwrap();
        reserved.unused.start = first.port();
        assert_ne!(reserved.next_address().unwrap(), first);
    }
}
