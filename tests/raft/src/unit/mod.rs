//! Unit tests of the course's Raft exercises. Each checks one requirement in a short scenario with one peer
//! or a few.
//!
//! The tests accept every legal implementation: entries may be sent singly or in batches, the commit index
//! may be sent in appends or in heartbeats, rejections may carry good or poor hints, and timeouts may have
//! any value in the specified range. Tests observe only messages, the disk, `status()` and the applied
//! entries, never private fields. They compare only data that is held by this test package, and not by the
//! student's code.
//!
//! | module | contents |
//! |---|---|
//! | `fixture` | `fixture::Peer`: one peer with its disk and a correct host |
//! | `logged` | calls into a peer, with their effects in the event log |
//! | `model_follower` | `model_follower::ModelFollower`: a minimal model follower for testing leaders |
//! | `net` | `net::Net`: several peers and the network between them |
//! | [`msg`] | helpers that build and format messages |
//! | `kinds` | exhaustive lists of message types |
//! | [`story`] | the event log of the current test (`harness::story`) |
//! | `situations` | checks that try late and duplicated messages in many states of one peer |
//! | `p2aa` .. `p3a` | the tests, by part and topic |

#[cfg(feature = "fixtures")]
pub(crate) mod fixture;
#[cfg(feature = "fixtures")]
pub(crate) mod kinds;
#[cfg(feature = "fixtures")]
mod logged;
#[cfg(feature = "fixtures")]
pub(crate) mod model_follower;
pub mod msg;
#[cfg(feature = "fixtures")]
pub(crate) mod net;
#[cfg(feature = "part-2aa")]
pub(crate) mod p2aa;
#[cfg(feature = "part-2ab")]
pub(crate) mod p2ab;
#[cfg(feature = "part-2ac")]
pub(crate) mod p2ac;
#[cfg(feature = "part-2c-raft")]
pub(crate) mod p2c;
#[cfg(feature = "part-3a")]
pub(crate) mod p3a;
#[cfg(feature = "fixtures")]
mod situations;

pub use harness::ensure;
pub use harness::exact::{Check, Fail, Promise};
#[cfg(feature = "fixtures")]
use harness::scope::Scoped;
pub use harness::story;
#[cfg(feature = "fixtures")]
use harness::{advise, convention::Convention};

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    #[test]
    fn every_shared_requirement_declares_its_scope() {
        let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/unit");
        let entries = [unit.join("situations"), unit]
            .into_iter()
            .flat_map(|directory| fs::read_dir(directory).unwrap());
        for file in entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file()) {
            let is_unscoped = fs::read_to_string(&file).unwrap().contains(concat!(": Promise", " ="));
            assert!(!is_unscoped, "{}: end each promise with `needed` or `owned_by`", file.display());
        }
    }
}
