//! Recognises a copy of the reference solution of one part.
//!
//! The result depends on the submission alone, so copies cannot hide each other. It uses every token sequence and
//! not a sample, because some parts have only a few short functions.

use course::tree::Files;
use proc_macro2::TokenStream;

use crate::similarity::winnowing::{self, Prints, token_hash};

/// The number of tokens in a sequence.
const TOKENS: usize = 24;
/// The percentage of the solution's sequences that a copy has. The contracts leave little choice in short
/// functions, so the independent solutions in `labs/cores` have up to two thirds of them.
const PERCENT_MIN: usize = 75;

/// The token sequences of the reference solution of one part.
pub struct Reference(Prints);

impl Reference {
    /// Reads `bodies`, which are files that hold only the bodies of the part's functions. Leaves out the sequences
    /// that are `given`, because the open level hands some of those functions out.
    pub fn new(bodies: &Files, given: &Prints) -> Reference {
        let hash_bodies =
            |bodies: TokenStream| bodies.into_iter().flat_map(|body| hashes(body.into())).collect();
        let mut sequences = winnowing::collect_prints(bodies, hash_bodies);
        sequences.retain(|hash, _| !given.contains_key(hash));
        Reference(sequences)
    }

    /// Compares the [`sequences`] of a submission with the solution. If it is a copy, returns the percentage of the
    /// solution that it has, and the location of the longest shared passage in both.
    pub fn find_in(&self, submitted: &Prints) -> Option<(usize, [String; 2])> {
        let shared = self.0.keys().filter(|hash| submitted.contains_key(hash)).count();
        let percent = shared * 100 / self.0.len().max(1);
        (percent >= PERCENT_MIN)
            .then(|| (percent, winnowing::longest_shared_passage(submitted, &self.0, &|_| true)))
    }
}

/// Returns the hashes of all token sequences in `files`.
pub fn sequences(files: &Files) -> Prints {
    winnowing::collect_prints(files, hashes)
}

/// Returns the hash and the line of each sequence in `tokens`. Leaves out the signs that a formatter adds or removes,
/// and shortens `field: local` to `field`, which is the same initializer before the local is renamed.
fn hashes(tokens: TokenStream) -> Vec<(u64, usize)> {
    let (layout, initializer) = ([",", ";", "{", "}"].map(token_hash), ["name", ":", "name"].map(token_hash));
    let (mut kept_hashes, mut lines) = (Vec::new(), Vec::new());
    for (token, line) in
        winnowing::token_hashes(tokens).into_iter().filter(|(token, _)| !layout.contains(token))
    {
        kept_hashes.push(token);
        lines.push(line);
        if kept_hashes.ends_with(&initializer) {
            kept_hashes.truncate(kept_hashes.len() - 2);
            lines.truncate(kept_hashes.len());
        }
    }
    kept_hashes.windows(TOKENS).map(|sequence| winnowing::hash(sequence.iter().copied())).zip(lines).collect()
}
