//! Detects similar submissions by winnowing (Schleimer, Wilkerson and Aiken, 2003).
//!
//! Every sequence of `GRAM` tokens is hashed. In each window of `WINDOW` consecutive hashes, the smallest is
//! kept as a *fingerprint*. Two texts that share `GRAM + WINDOW` consecutive tokens, at any position, share a
//! fingerprint. Identifiers, numbers and strings are normalized, so renaming changes nothing, and comments
//! are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::str::FromStr as _;

use labs::stamp::tree::Files;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use serde::{Deserialize, Serialize};

/// Number of tokens in each hashed sequence (a k-gram): two or three lines of code.
const GRAM: usize = 28;
/// The window size of the similarity check. Of every `WINDOW` consecutive hashes of token sequences, the
/// smallest is kept as a fingerprint of the code.
const WINDOW: usize = 16;
/// Minimum number of fingerprints (sampled hashes of token sequences) that a submission needs. With fewer, it
/// has too little code to be checked for similarity.
const PRINTS_MIN: usize = 24;
/// Minimum percentage of fingerprints (sampled hashes of token sequences) that two submissions must share to
/// be reported as similar.
const PERCENT_MIN: usize = 35;
/// Maximum number of pairs of similar submissions that are reported. Matches with the reference solution have no limit.
pub(crate) const PAIRS_MAX: usize = 40;
/// The minimum number of submissions at which the plagiarism check ignores code that many students share. In
/// a smaller class, it ignores only the code that the course provides.
const MANY: usize = 12;
/// The similarity check ignores code as commonplace if more than one in this many submissions contain it,
/// provided that there are at least [`MANY`] submissions.
const COMMON: usize = 4;
/// Maximum number of consecutive non-matching lines that a passage shared by two submissions may contain.
const GAP: usize = 12;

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
pub struct Alike {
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

impl Alike {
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
pub(crate) fn matched_with(pairs: &[Alike], source: Source) -> BTreeSet<&str> {
    pairs.iter().filter(|pair| pair.source() == source).map(|pair| &*pair.names[0]).collect()
}

/// Returns those of `pairs` that the class page shows: all matches with the reference solution, and then the first
/// [`PAIRS_MAX`] others.
pub(crate) fn shown<'a>(pairs: impl Iterator<Item = &'a Alike>) -> Vec<Alike> {
    let (others, ours): (Vec<_>, Vec<_>) = pairs.partition(|pair| pair.source() == Source::Submission);
    ours.into_iter().chain(others.into_iter().take(PAIRS_MAX)).cloned().collect()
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
    let mut prints = Prints::new();
    for (file, content) in files.iter().filter(|(file, _)| file.extension().is_some_and(|end| end == "rs")) {
        let tokens = TokenStream::from_str(&String::from_utf8_lossy(&content.bytes)).unwrap_or_default();
        for (print, line) in select(tokens) {
            prints.entry(print).or_insert_with(|| (file.clone(), line));
        }
    }
    prints
}

fn function_bodies(tokens: TokenStream) -> impl Iterator<Item = TokenStream> {
    let (mut bodies, mut is_signature) = (Vec::new(), false);
    for token in tokens {
        match token {
            TokenTree::Ident(word) if word == "fn" => is_signature = true,
            TokenTree::Punct(sign) if sign.as_char() == ';' => is_signature = false,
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

/// Returns the pairs of similar submissions, most similar first. The code that was `given` to all students is
/// ignored.
pub fn pairs(submissions: &[(String, Prints)], given: &Prints) -> Vec<Alike> {
    pairs_with_first(submissions, submissions.len(), given, PAIRS_MAX)
}

/// Returns at most `most` of the pairs that [`pairs`] finds. Each includes one of the `first` submissions.
pub(crate) fn pairs_with_first(
    submissions: &[(String, Prints)],
    first: usize,
    given: &Prints,
    most: usize,
) -> Vec<Alike> {
    let mut holders: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (n, (_, prints)) in submissions.iter().enumerate() {
        prints
            .keys()
            .filter(|print| !given.contains_key(print))
            .for_each(|print| holders.entry(*print).or_default().push(n));
    }
    if submissions.len() >= MANY {
        holders.retain(|_, who| who.len() * COMMON <= submissions.len());
    }
    let (mut own, mut common) = (vec![0; submissions.len()], BTreeMap::new());
    for who in holders.values() {
        for (at, one) in who.iter().enumerate() {
            own[*one] += 1;
            let others = who[at + 1..].iter().filter(|_| *one < first);
            others.for_each(|other| *common.entry((*one, *other)).or_insert(0) += 1);
        }
    }
    let percent = |((one, other), common): ((usize, usize), usize)| {
        let shorter = own[one].min(own[other]);
        let percent = common * 100 / shorter.max(1);
        (shorter >= PRINTS_MIN && percent >= PERCENT_MIN).then_some((percent, one, other))
    };
    let mut found: Vec<(usize, usize, usize)> = common.into_iter().filter_map(percent).collect();
    found.sort_by_key(|(percent, one, other)| (std::cmp::Reverse(*percent), *one, *other));
    found.truncate(most);
    let describe = |(percent, one, other): (usize, usize, usize)| {
        let [(name, prints), (other_name, other_prints)] = [&submissions[one], &submissions[other]];
        let places = longest_shared_passage(prints, other_prints, &|print| holders.contains_key(print));
        Alike { names: [name.clone(), other_name.clone()], percent, places }
    };
    found.into_iter().map(describe).collect()
}

/// Finds the longest passage of code that two submissions share, and returns its location in each as
/// `file:first-last`. Its length is measured in lines of the first submission. Only the fingerprints (sampled
/// hashes of token sequences) for which `counts` returns `true` are compared.
pub(crate) fn longest_shared_passage(
    one: &Prints,
    other: &Prints,
    counts: &dyn Fn(&u64) -> bool,
) -> [String; 2] {
    let both = one
        .iter()
        .filter(|(print, _)| counts(print))
        .filter_map(|(print, here)| Some((here, other.get(print)?)));
    let both: BTreeSet<_> = both.collect();
    let (mut best, mut stretch): (Vec<[&Place; 2]>, Vec<[&Place; 2]>) = Default::default();
    for (here, there) in both {
        let goes_on = stretch
            .last()
            .is_some_and(|last| is_shortly_after(last[0], here) && is_shortly_after(last[1], there));
        if !goes_on {
            stretch.clear();
        }
        stretch.push([here, there]);
        if stretch.len() > best.len() {
            best.clone_from(&stretch);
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
    file == next_file && (*line..=line + GAP).contains(next_line)
}

/// Returns the fingerprints of a source file: a sample of the hashes of its token sequences, each with its
/// line number. `words` holds the hash and the line number of each token.
fn winnow(words: &[(u64, usize)]) -> Vec<(u64, usize)> {
    let hashes: Vec<u64> = words.iter().map(|(word, _)| *word).collect();
    let grams: Vec<(u64, usize)> = hashes
        .windows(GRAM)
        .zip(words)
        .map(|(gram, (_, line))| (hash(gram.iter().copied()), *line))
        .collect();
    let mut prints: Vec<(u64, usize)> = grams
        .windows(WINDOW.min(grams.len()).max(1))
        .filter_map(|window| window.iter().min().copied())
        .collect();
    prints.dedup();
    prints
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
            TokenTree::Punct(sign) if sign.as_char() == '#' => {
                tokens.next_if(|next| matches!(next, TokenTree::Punct(_)));
                tokens.next_if(|next| matches!(next, TokenTree::Group(_)));
            }
            TokenTree::Punct(sign) => push(sign.as_char().encode_utf8(&mut [0; 4])),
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
    use super::*;
    use labs::stamp::tree::Content;

    /// Generates fake source code as input for tests of the plagiarism check. Different seeds give different
    /// sequences of operators, so the programs still differ when the check ignores variable names.
    fn program(seed: u64) -> String {
        let signs = b"+-*/&|^<>=!,;.:?";
        let line = |n: u64| {
            let words: Vec<String> = (0..12)
                .map(|word| {
                    format!("x{word} {}", char::from(signs[hash([seed, n, word, 0]) as usize % signs.len()]))
                })
                .collect();
            format!("{{ {} }}\n", words.join(" "))
        };
        (0..100).map(line).collect()
    }

    fn of(text: &str) -> Prints {
        prints(&Files::from([("raft/src/log.rs".into(), Content::new(text))]))
    }

    #[test]
    fn who_renames_is_found_and_who_thinks_alone_is_not() {
        let copied = format!("// My own.\nfn mine() {{}}\n{}", program(1).replace('x', "my_"));
        let all = [("alice", program(1)), ("bob", program(2)), ("carol", copied)];
        let submissions: Vec<_> = all.iter().map(|(name, text)| (name.to_string(), of(text))).collect();
        let found = pairs(&submissions, &Prints::new());
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].names, ["alice", "carol"]);
        assert!(found[0].percent > 60, "{found:?}");
        assert!(found[0].places[0].starts_with("raft/src/log.rs:"), "{found:?}");
        assert_eq!(pairs(&submissions, &of(&program(1))), [], "what was handed out is nobody's");
    }

    #[test]
    fn what_is_too_short_or_no_rust_is_not_compared() {
        let submissions =
            ["fn f() {}", "fn f() {}", "fn ((", "\u{0}"].map(|text| (text.to_owned(), of(text)));
        assert_eq!(pairs(&submissions, &Prints::new()), []);
    }
}
