//! Detects similar submissions by winnowing (Schleimer, Wilkerson and Aiken, 2003).
//!
//! Every sequence of `GRAM_TOKENS` tokens is hashed. In each window of `WINDOW` consecutive hashes, the
//! smallest is kept as a *fingerprint*. Two texts that share `GRAM_TOKENS + WINDOW` consecutive tokens, at
//! any position, share a fingerprint. Identifiers, numbers and strings are normalized, so renaming changes
//! nothing, and comments are ignored.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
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
/// The number of pairs after which only those are kept that name a new student.
const PAIRS_MAX: usize = 2_000;
/// The minimum number of students at which code can be common.
const LARGE_CLASS_MIN: usize = 12;
/// Code is common if more than one in this many students have it.
const COMMON_CODE_DIVISOR: usize = 4;
/// The percentage, or else the number of fingerprints, that two submissions must share for common code to count.
const COMMON_PERCENT_MIN: usize = 50;
const COMMON_FINGERPRINTS_MIN: usize = 100;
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
/// The second name of a pair that is a copy of another of the course's solutions, up to its folder.
pub(crate) const OTHER_SOLUTION: &str = "our solution in ";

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
    /// One of the solutions in `labs/cores`.
    OtherSolution,
    /// The reference solution of a part that the submission's tree had from the start.
    SolvedTree,
}

impl SimilarPair {
    /// Returns what the second name refers to.
    pub(crate) fn source(&self) -> Source {
        match &self.names[1] {
            name if name.starts_with(REFERENCE) => Source::Reference,
            name if name.starts_with(OTHER_SOLUTION) => Source::OtherSolution,
            name if name.starts_with(SOLVED_TREE) => Source::SolvedTree,
            _ => Source::Submission,
        }
    }
}

/// Returns the names of the submissions that `pairs` match with `source`.
pub(crate) fn matched_with(pairs: &[SimilarPair], source: Source) -> BTreeSet<&str> {
    pairs.iter().filter(|pair| pair.source() == source).map(|pair| &*pair.names[0]).collect()
}

/// Returns the name of the repository if the submission `name` is a commit, such as `jdoe@1a2b3c4d5e`, and else `name`.
pub(crate) fn repository_of(name: &str) -> &str {
    let is_commit =
        |(_, id): &(&str, &str)| id.len() == 10 && id.chars().all(|digit| digit.is_ascii_hexdigit());
    name.rsplit_once('@').filter(is_commit).map_or(name, |(repository, _)| repository)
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
    pairs_with_first(submissions, submissions.len(), given_code)
}

/// Returns those of the [`pairs`] that include one of the `first` submissions. All commits of a repository count as one
/// student, and two students have only their most similar pair.
pub(crate) fn pairs_with_first(
    submissions: &[(String, Prints)],
    first: usize,
    given_code: &Prints,
) -> Vec<SimilarPair> {
    let students = Vec::from_iter(submissions.iter().map(|(name, _)| repository_of(name)));
    let mut holders = HashMap::<u64, Vec<usize>>::new();
    for (n, (_, prints)) in submissions.iter().enumerate() {
        let own = prints.keys().filter(|print| !given_code.contains_key(print));
        own.for_each(|print| holders.entry(*print).or_default().push(n));
    }
    let class = HashSet::<_>::from_iter(&students).len();
    let is_common = |holders: &[usize]| {
        let count = HashSet::<_>::from_iter(holders.iter().map(|n| students[*n])).len();
        class >= LARGE_CLASS_MIN && count * COMMON_CODE_DIVISOR > class
    };
    let holders = HashMap::<_, _>::from_iter(
        holders.into_iter().map(|(print, list)| (print, (is_common(&list), list))),
    );
    let prints_of = |n: usize| submissions[n].1.keys().filter_map(|print| holders.get(print));
    let sizes = Vec::from_iter(
        (0..submissions.len())
            .map(|n| prints_of(n).fold(Count::default(), |sum, (is_common, _)| sum.add(*is_common))),
    );
    let mut found = Vec::new();
    for left in 0..first {
        let mut shared = vec![Count::default(); submissions.len()];
        for (is_common, list) in prints_of(left) {
            list.iter().for_each(|right| shared[*right] = shared[*right].add(*is_common));
        }
        for right in (left + 1..submissions.len()).filter(|right| students[*right] != students[left]) {
            found.extend(
                shared[right]
                    .percent(sizes[left], sizes[right])
                    .map(|percent| (Reverse(percent), left, right)),
            );
        }
    }
    found.sort_unstable();
    let (mut listed, mut named) = (HashSet::new(), HashSet::new());
    found.retain(|(_, left, right)| {
        let pair = [students[*left], students[*right]];
        let has_new_student = named.insert(pair[0]) | named.insert(pair[1]);
        (listed.len() < PAIRS_MAX || has_new_student) && listed.insert(BTreeSet::from(pair))
    });
    let describe = |(Reverse(percent), left, right): (Reverse<usize>, usize, usize)| {
        let [(name, prints), (other_name, other_prints)] = [&submissions[left], &submissions[right]];
        let places = longest_shared_passage(prints, other_prints, &|print| holders.contains_key(print));
        SimilarPair { names: [name.clone(), other_name.clone()], percent, places }
    };
    found.into_iter().map(describe).collect()
}

/// A number of fingerprints.
#[derive(Clone, Copy, Default)]
struct Count {
    all: usize,
    /// Without those of common code.
    rare: usize,
}

impl Count {
    fn add(self, is_common: bool) -> Count {
        Count { all: self.all + 1, rare: self.rare + usize::from(!is_common) }
    }

    /// Returns the similarity of two submissions that share these fingerprints, if it is high enough. Common code must
    /// not dilute a copy, and it counts only if it is long, as that of a large ring is.
    fn percent(self, one: Count, other: Count) -> Option<usize> {
        let percent = |shared: usize, size: usize| (size >= FINGERPRINTS_MIN).then(|| shared * 100 / size);
        let with_common = percent(self.all, one.all.min(other.all)).filter(|percent| {
            self.all
                >= if *percent >= COMMON_PERCENT_MIN { FINGERPRINTS_MIN } else { COMMON_FINGERPRINTS_MIN }
        });
        percent(self.rare, one.rare.min(other.rare))
            .max(with_common)
            .filter(|percent| *percent >= PERCENT_MIN)
    }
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
pub(crate) mod tests {
    use course::tree::Content;

    use super::*;

    /// Generates fake source code as input for tests of the plagiarism check. Different seeds give different
    /// sequences of operators, so the programs still differ when the check ignores variable names.
    pub fn program(seed: u64, lines: u64) -> String {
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
        (0..lines).map(line).collect()
    }

    fn fingerprints_of(text: &str) -> Prints {
        prints(&Files::from([("raft/src/log.rs".into(), Content::new(text))]))
    }

    #[test]
    fn renamed_copy_is_detected_and_independent_code_is_not() {
        let copied = format!("// My own.\nfn mine() {{}}\n{}", program(1, 100).replace('x', "my_"));
        let sources = [("alice", program(1, 100)), ("bob", program(2, 100)), ("carol", copied)];
        let submissions: Vec<_> =
            sources.iter().map(|(name, text)| (name.to_string(), fingerprints_of(text))).collect();
        let similar_pairs = pairs(&submissions, &Prints::new());
        assert_eq!(similar_pairs.len(), 1, "{similar_pairs:?}");
        assert_eq!(similar_pairs[0].names, ["alice", "carol"]);
        assert!(similar_pairs[0].percent > 60, "{similar_pairs:?}");
        assert!(similar_pairs[0].places[0].starts_with("raft/src/log.rs:"), "{similar_pairs:?}");
        assert_eq!(
            pairs(&submissions, &fingerprints_of(&program(1, 100))),
            [],
            "what was handed out is nobody's"
        );
    }

    #[test]
    fn short_or_invalid_source_is_not_compared() {
        let submissions =
            ["fn f() {}", "fn f() {}", "fn ((", "\u{0}"].map(|text| (text.to_owned(), fingerprints_of(text)));
        assert_eq!(pairs(&submissions, &Prints::new()), []);
    }
}
