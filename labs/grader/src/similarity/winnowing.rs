//! Detects similar submissions by winnowing (Schleimer, Wilkerson and Aiken, 2003).
//!
//! Every sequence of `GRAM_TOKENS` tokens is hashed. In each window of `WINDOW` consecutive hashes, the
//! smallest is kept as a *fingerprint*. Two texts that share `GRAM_TOKENS + WINDOW` consecutive tokens, at
//! any position, share a fingerprint. Identifiers, numbers and strings are normalized, so renaming changes
//! nothing, and comments are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::str::FromStr as _;

use course::tree::Files;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use serde::{Deserialize, Serialize};

/// Number of tokens in each hashed sequence (a k-gram): two or three lines of code.
const GRAM_TOKENS: usize = 28;
/// The window size of the similarity check. Of every `WINDOW` consecutive hashes of token sequences, the
/// smallest is kept as a fingerprint of the code.
const WINDOW: usize = 16;
/// Minimum number of fingerprints (sampled hashes of token sequences) that a submission needs. With fewer, it
/// has too little code to be checked for similarity.
const FINGERPRINTS_MIN: usize = 24;
/// Minimum percentage of fingerprints (sampled hashes of token sequences) that two submissions must share to
/// be reported as similar.
const PERCENT_MIN: usize = 35;
/// Maximum number of pairs of similar submissions that are reported. Matches with the reference solution have no limit.
pub(crate) const PAIRS_MAX: usize = 40;
/// The minimum number of submissions at which the plagiarism check ignores code that many students share. In
/// a smaller class, it ignores only the code that the course provides.
const LARGE_CLASS_MIN: usize = 12;
/// The similarity check ignores code as commonplace if more than one in this many submissions contain it,
/// provided that there are at least [`LARGE_CLASS_MIN`] submissions.
const COMMON_CODE_DIVISOR: usize = 4;
/// Maximum number of consecutive non-matching lines that a passage shared by two submissions may contain.
const GAP_LINES_MAX: usize = 12;

/// Rust keywords, which the similarity check keeps distinct, whereas it treats all identifiers as equal.
const KEYWORDS: [&str; 18] = [
    "as", "break", "const", "continue", "else", "enum", "fn", "for", "if", "impl", "in", "let", "loop",
    "match", "mut", "return", "struct", "while",
];

/// The second name of a pair that is a copy of the reference solution, up to the id of the part.
pub(crate) const REFERENCE: &str = "the reference solution of ";
/// The same for a submission whose tree was handed out with that part solved.
pub(crate) const SOLVED_TREE: &str = "a tree with the solution of ";

/// A file and a line number.
pub type Place = (PathBuf, usize);

/// The fingerprints of a submission (sampled hashes of its token sequences), each with the location of its
/// first occurrence.
pub type Prints = BTreeMap<u64, Place>;

/// A pair of similar submissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimilarPair {
    /// The names of the two submissions.
    pub names: [String; 2],
    /// The similarity of the two submissions: the percentage of the shorter one's fingerprints (sampled
    /// hashes of token sequences) that both contain.
    pub percent: usize,
    /// The location of the longest shared passage in each submission.
    pub places: [String; 2],
}

/// What a submission is similar to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Another submission.
    Submission,
    /// The reference solution of a part.
    Reference,
    /// The reference solution of a part that the submission's tree had from the start.
    SolvedTree,
}

impl SimilarPair {
    /// Returns what the second name refers to.
    pub(crate) fn source(&self) -> Source {
        match &self.names[1] {
            name if name.starts_with(REFERENCE) => Source::Reference,
            name if name.starts_with(SOLVED_TREE) => Source::SolvedTree,
            _ => Source::Submission,
        }
    }
}

/// Returns the names of the submissions that `pairs` match with `source`.
pub(crate) fn matched_with(pairs: &[SimilarPair], source: Source) -> BTreeSet<&str> {
    pairs.iter().filter(|pair| pair.source() == source).map(|pair| &*pair.names[0]).collect()
}

/// Returns those of `pairs` that the class page shows: all matches with the reference solution, and then the first
/// [`PAIRS_MAX`] others.
pub(crate) fn shown<'a>(pairs: impl Iterator<Item = &'a SimilarPair>) -> Vec<SimilarPair> {
    let (others, reference_matches): (Vec<_>, Vec<_>) =
        pairs.partition(|pair| pair.source() == Source::Submission);
    reference_matches.into_iter().chain(others.into_iter().take(PAIRS_MAX)).cloned().collect()
}

/// Returns the fingerprints of `files`: sampled hashes of their token sequences, for the similarity check.
/// Files that are not valid Rust have none.
pub fn prints(files: &Files) -> Prints {
    collect_prints(files, |tokens| winnow(&token_hashes(tokens)))
}

/// Returns the fingerprints of the function bodies in `files`. Those of a function do not depend on the code around
/// it, which differs between the trees that students are given.
pub(crate) fn function_prints(files: &Files) -> Prints {
    collect_prints(files, |tokens| {
        function_bodies(tokens).flat_map(|body| winnow(&token_hashes(body))).collect()
    })
}

/// Returns the hashes that `select` finds in the Rust files of `files`. It returns each with its line number.
pub(crate) fn collect_prints(files: &Files, select: impl Fn(TokenStream) -> Vec<(u64, usize)>) -> Prints {
    let mut fingerprints = Prints::new();
    for (file, content) in files.iter().filter(|(file, _)| file.extension().is_some_and(|end| end == "rs")) {
        let tokens = TokenStream::from_str(&String::from_utf8_lossy(&content.bytes)).unwrap_or_default();
        for (fingerprint, line) in select(tokens) {
            fingerprints.entry(fingerprint).or_insert_with(|| (file.clone(), line));
        }
    }
    fingerprints
}

fn function_bodies(tokens: TokenStream) -> impl Iterator<Item = TokenStream> {
    let (mut bodies, mut is_signature) = (Vec::new(), false);
    for token in tokens {
        match token {
            TokenTree::Ident(word) if word == "fn" => is_signature = true,
            TokenTree::Punct(punct) if punct.as_char() == ';' => is_signature = false,
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                if std::mem::take(&mut is_signature) {
                    bodies.push(group.stream());
                } else {
                    bodies.extend(function_bodies(group.stream()));
                }
            }
            _ => {}
        }
    }
    bodies.into_iter()
}

/// Returns the pairs of similar submissions, most similar first. The code that all students received,
/// `given_code`, is ignored.
pub fn pairs(submissions: &[(String, Prints)], given_code: &Prints) -> Vec<SimilarPair> {
    pairs_with_first(submissions, submissions.len(), given_code, PAIRS_MAX)
}

/// Returns at most `max_pairs` of the pairs that [`pairs`] finds. Each includes one of the `first`
/// submissions.
pub(crate) fn pairs_with_first(
    submissions: &[(String, Prints)],
    first: usize,
    given_code: &Prints,
    max_pairs: usize,
) -> Vec<SimilarPair> {
    let mut holders: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (n, (_, fingerprints)) in submissions.iter().enumerate() {
        fingerprints
            .keys()
            .filter(|fingerprint| !given_code.contains_key(fingerprint))
            .for_each(|fingerprint| holders.entry(*fingerprint).or_default().push(n));
    }
    if submissions.len() >= LARGE_CLASS_MIN {
        holders.retain(|_, holder_indices| holder_indices.len() * COMMON_CODE_DIVISOR <= submissions.len());
    }
    let (mut fingerprint_counts, mut common) = (vec![0; submissions.len()], BTreeMap::new());
    for holder_indices in holders.values() {
        for (position, left) in holder_indices.iter().enumerate() {
            fingerprint_counts[*left] += 1;
            let others = holder_indices[position + 1..].iter().filter(|_| *left < first);
            others.for_each(|right| *common.entry((*left, *right)).or_insert(0) += 1);
        }
    }
    let percent = |((left, right), common): ((usize, usize), usize)| {
        let smaller_count = fingerprint_counts[left].min(fingerprint_counts[right]);
        let percent = common * 100 / smaller_count.max(1);
        (smaller_count >= FINGERPRINTS_MIN && percent >= PERCENT_MIN).then_some((percent, left, right))
    };
    let mut pairs: Vec<(usize, usize, usize)> = common.into_iter().filter_map(percent).collect();
    pairs.sort_by_key(|(percent, left, right)| (std::cmp::Reverse(*percent), *left, *right));
    pairs.truncate(max_pairs);
    let describe = |(percent, left, right): (usize, usize, usize)| {
        let [(name, fingerprints), (other_name, other_fingerprints)] =
            [&submissions[left], &submissions[right]];
        let places = longest_shared_passage(fingerprints, other_fingerprints, &|fingerprint| {
            holders.contains_key(fingerprint)
        });
        SimilarPair { names: [name.clone(), other_name.clone()], percent, places }
    };
    pairs.into_iter().map(describe).collect()
}

/// Finds the longest passage of code that two submissions share, and returns its location in each as
/// `file:first-last`. Its length is measured in lines of the first submission. Only the fingerprints (sampled
/// hashes of token sequences) for which `is_compared` returns `true` are compared.
pub(crate) fn longest_shared_passage(
    left: &Prints,
    right: &Prints,
    is_compared: &dyn Fn(&u64) -> bool,
) -> [String; 2] {
    let shared_locations = left
        .iter()
        .filter(|(fingerprint, _)| is_compared(fingerprint))
        .filter_map(|(fingerprint, left_location)| Some((left_location, right.get(fingerprint)?)));
    let shared_locations: BTreeSet<_> = shared_locations.collect();
    let (mut best, mut passage): (Vec<[&Place; 2]>, Vec<[&Place; 2]>) = Default::default();
    for (left_location, right_location) in shared_locations {
        let is_contiguous = passage.last().is_some_and(|last| {
            is_shortly_after(last[0], left_location) && is_shortly_after(last[1], right_location)
        });
        if !is_contiguous {
            passage.clear();
        }
        passage.push([left_location, right_location]);
        if passage.len() > best.len() {
            best.clone_from(&passage);
        }
    }
    [0, 1].map(|side| match (best.first(), best.last()) {
        (Some(first), Some(last)) => {
            format!("{}:{}-{}", first[side].0.display(), first[side].1, last[side].1)
        }
        _ => String::new(),
    })
}

fn is_shortly_after((file, line): &Place, (next_file, next_line): &Place) -> bool {
    file == next_file && (*line..=line + GAP_LINES_MAX).contains(next_line)
}

/// Returns the fingerprints of a source file: a sample of the hashes of its token sequences, each with its
/// line number. `words` holds the hash and the line number of each token.
fn winnow(words: &[(u64, usize)]) -> Vec<(u64, usize)> {
    let hashes: Vec<u64> = words.iter().map(|(word, _)| *word).collect();
    let grams: Vec<(u64, usize)> = hashes
        .windows(GRAM_TOKENS)
        .zip(words)
        .map(|(gram, (_, line))| (hash(gram.iter().copied()), *line))
        .collect();
    let mut fingerprints: Vec<(u64, usize)> = grams
        .windows(WINDOW.min(grams.len()).max(1))
        .filter_map(|window| window.iter().min().copied())
        .collect();
    fingerprints.dedup();
    fingerprints
}

/// Returns the hash and the line number of each of the normalized `tokens`.
pub(crate) fn token_hashes(tokens: TokenStream) -> Vec<(u64, usize)> {
    let mut words = Vec::new();
    collect_token_hashes(tokens, &mut words);
    words
}

/// Returns the hash of one normalized token. That of every identifier is `name`.
pub(crate) fn token_hash(token: &str) -> u64 {
    hash(token.bytes().map(u64::from))
}

fn collect_token_hashes(tokens: TokenStream, words: &mut Vec<(u64, usize)>) {
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        let line = token.span().start().line;
        let mut push = |word: &str| words.push((token_hash(word), line));
        match token {
            // Skip attributes, including doc comments, which the tokenizer turns into attributes.
            TokenTree::Punct(punct) if punct.as_char() == '#' => {
                tokens.next_if(|next| matches!(next, TokenTree::Punct(_)));
                tokens.next_if(|next| matches!(next, TokenTree::Group(_)));
            }
            TokenTree::Punct(punct) => push(punct.as_char().encode_utf8(&mut [0; 4])),
            TokenTree::Literal(_) => push("1"),
            TokenTree::Ident(name) => {
                let name = name.to_string();
                push(if KEYWORDS.contains(&name.as_str()) { &name } else { "name" });
            }
            TokenTree::Group(group) => {
                let (open, close) = match group.delimiter() {
                    Delimiter::Parenthesis => ("(", ")"),
                    Delimiter::Brace => ("{", "}"),
                    Delimiter::Bracket => ("[", "]"),
                    Delimiter::None => ("", ""),
                };
                push(open);
                collect_token_hashes(group.stream(), words);
                words.push((token_hash(close), group.span_close().start().line));
            }
        }
    }
}

/// Hashes `values`. Fingerprints are stored, so the function must never change.
pub(crate) fn hash(values: impl IntoIterator<Item = u64>) -> u64 {
    // An odd multiplier derived from the golden ratio spreads each value over all bits.
    values
        .into_iter()
        .fold(1, |hash, value| (hash ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29))
}

#[cfg(test)]
mod tests {
    use course::tree::Content;

    use super::*;

    /// Generates fake source code as input for tests of the plagiarism check. Different seeds give different
    /// sequences of operators, so the programs still differ when the check ignores variable names.
    fn program(seed: u64) -> String {
        let operators = b"+-*/&|^<>=!,;.:?";
        let line = |n: u64| {
            let words: Vec<String> = (0..12)
                .map(|word| {
                    format!(
                        "x{word} {}",
                        char::from(operators[hash([seed, n, word, 0]) as usize % operators.len()])
                    )
                })
                .collect();
            format!("{{ {} }}\n", words.join(" "))
        };
        (0..100).map(line).collect()
    }

    fn fingerprints_of(text: &str) -> Prints {
        prints(&Files::from([("raft/src/log.rs".into(), Content::new(text))]))
    }

    #[test]
    fn renamed_copy_is_detected_and_independent_code_is_not() {
        let copied = format!("// My own.\nfn mine() {{}}\n{}", program(1).replace('x', "my_"));
        let sources = [("alice", program(1)), ("bob", program(2)), ("carol", copied)];
        let submissions: Vec<_> =
            sources.iter().map(|(name, text)| (name.to_string(), fingerprints_of(text))).collect();
        let similar_pairs = pairs(&submissions, &Prints::new());
        assert_eq!(similar_pairs.len(), 1, "{similar_pairs:?}");
        assert_eq!(similar_pairs[0].names, ["alice", "carol"]);
        assert!(similar_pairs[0].percent > 60, "{similar_pairs:?}");
        assert!(similar_pairs[0].places[0].starts_with("raft/src/log.rs:"), "{similar_pairs:?}");
        assert_eq!(pairs(&submissions, &fingerprints_of(&program(1))), [], "what was handed out is nobody's");
    }

    #[test]
    fn short_or_invalid_source_is_not_compared() {
        let submissions =
            ["fn f() {}", "fn f() {}", "fn ((", "\u{0}"].map(|text| (text.to_owned(), fingerprints_of(text)));
        assert_eq!(pairs(&submissions, &Prints::new()), []);
    }
}
