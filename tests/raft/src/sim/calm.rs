//! What a calm group is asked for besides commands, one after the other: a read, silence, another leader.
//!
//! Everybody agrees by then, and every message arrives, so that what takes long here takes long without a reason.

use bytes::Bytes;
use harness::plan::TICK_US;
use harness::rule::{Rule, Violation};
use verdict::Rate;

use super::World;
use super::laws;
use super::stop::Stop;
use crate::core::{Face, Input};

/// A read is confirmed within so many election timeouts.
const READ_ELECTIONS: u64 = 5;
/// The group is left alone for so many heartbeat intervals.
const QUIET_INTERVALS: u64 = 8;
/// Messages for each follower and interval. A heartbeat and its answer are two.
const QUIET_MESSAGES: u64 = 8;

/// What a calm group is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Calm {
    /// Reads, until one is confirmed.
    Read { until: u64, confirmed: u64 },
    /// Nothing: so many messages were sent before.
    Quiet { until: u64, sent: u64 },
    /// That another peer leads.
    HandOver { until: u64, to: u64 },
}

impl World<'_> {
    /// Everybody has applied the first command of the calm group.
    pub fn enter_calm(&mut self) -> Result<(), Stop> {
        // Who was removed, and does not know, may still campaign.
        let strangers = self.nodes.iter().any(|node| !node.gone && !self.acts.members().contains(&node.id));
        if strangers || !self.layers.liveness {
            return self.ask(None);
        }
        if self.test.face == Face::Bare {
            return self.enter_quiet();
        }
        let until = self.now + READ_ELECTIONS * self.acts.election_us();
        self.ask(Some(Calm::Read { until, confirmed: self.clients.reads }))
    }

    fn enter_quiet(&mut self) -> Result<(), Stop> {
        let until = self.now + QUIET_INTERVALS * self.heartbeat_us();
        self.ask(Some(Calm::Quiet { until, sent: self.net.count }))
    }

    /// The director looks at a calm group.
    pub fn calm(&mut self, calm: Calm) -> Result<(), Stop> {
        // Each of these has a time of its own.
        self.acts.be_patient(self.now);
        match calm {
            Calm::Read { confirmed, .. } if self.clients.reads > confirmed => self.enter_quiet(),
            Calm::Read { until, .. } if self.now < until => self.read(),
            Calm::Read { .. } => self.too_late(&laws::READS, "no read was confirmed"),
            Calm::Quiet { until, .. } if self.now < until => Ok(()),
            Calm::Quiet { sent, .. } => {
                self.check_quiet(self.net.count - sent, QUIET_INTERVALS * self.heartbeat_us())?;
                self.enter_hand_over()
            }
            Calm::HandOver { to, .. } if self.leader() == Some(to as usize - 1) => self.ask(None),
            Calm::HandOver { until, .. } if self.now < until => Ok(()),
            Calm::HandOver { to, .. } => {
                self.too_late(&laws::HAND_OVER, &format!("the transfer target n{to} did not become leader"))
            }
        }
    }

    /// A client asks the leader for a read. It may be dropped: then another one is asked for.
    fn read(&mut self) -> Result<(), Stop> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let context = Bytes::copy_from_slice(&self.now.to_be_bytes());
        self.at(leader, |world| {
            let _ = world.input(leader, Input::ReadIndex(&context))?;
            world.drive(leader)
        })
    }

    fn heartbeat_us(&self) -> u64 {
        u64::from(self.plan.knobs.heartbeat_ticks) * TICK_US
    }

    /// So many messages were sent in a time in which nobody asked for anything.
    pub fn check_quiet(&mut self, sent: u64, time_us: u64) -> Result<(), Stop> {
        let others = self.acts.members().len() as u64 - 1;
        self.cost.calm += Rate { spent: sent, units: others * time_us / TICK_US };
        let intervals = time_us / self.heartbeat_us();
        // One interval more, as the time may begin and end with a heartbeat.
        if sent <= QUIET_MESSAGES * (intervals + 1) * others {
            return Ok(());
        }
        let seen = format!(
            "an idle group sent {sent} messages in {intervals} heartbeat intervals, with {others} followers"
        );
        Err(Violation { rule: &laws::QUIET, node: 0, seen }.into())
    }

    /// Another voter shall lead, where leaders are handed over at all.
    fn enter_hand_over(&mut self) -> Result<(), Stop> {
        let leader = self.leader().filter(|_| self.test.profile.transfers);
        let voters = leader.and_then(|i| self.nodes[i].host.as_ref()).map(|host| host.conf_state().voters);
        let to = voters.into_iter().flatten().find(|voter| Some(*voter as usize - 1) != leader);
        let (Some(leader), Some(to)) = (leader, to) else { return self.ask(None) };
        // Three messages do it. With time to spare for one that is on its way, it is still less than any election timeout.
        let until = self.now + self.acts.election_us() / 2;
        self.ask(Some(Calm::HandOver { until, to }))?;
        self.transfer(leader, to)
    }

    fn too_late(&self, rule: &'static Rule, what: &str) -> Result<(), Stop> {
        let leader = self.leader().map_or(0, |leader| leader as u64 + 1);
        let seen = format!("all peers agreed, and every message arrived; {what}; the leader is n{leader}");
        Err(Violation { rule, node: leader, seen }.into())
    }
}
