//! Test cases for the linearizability checker. Each is a history that is not linearizable, together with a
//! one-line edit that makes it linearizable.
//!
//! Each line of a history describes one operation, with these parts in order:
//!
//! 1. The client.
//! 2. The times of the request and of the response, joined by a dash.
//! 3. The call.
//! 4. The outcome: `-> result` if the call has a result, `!` if it was rejected without effect, or `?` if the
//!    outcome is unknown.
//!
//! A `-` on its own stands for a missing value, or for a scan without a bound.

use bytes::Bytes;
use kv::engine::Cf;

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome, Range};
use super::{BUDGET, Verdict, brute, check};

/// A test case for the linearizability checker. It holds a history that is not linearizable, written as lines
/// of text, and a replacement for one line that makes the history linearizable.
pub struct Case {
    /// A description of the anomaly.
    pub name: &'static str,
    lines: &'static [&'static str],
    fix: (usize, &'static str),
    /// Text that the checker's explanation must contain.
    expected_text: &'static str,
}

impl Case {
    /// Returns two histories: this test case's history, which is not linearizable, and the same history with
    /// one line corrected, which is.
    pub fn histories(&self) -> (History, History) {
        let mut lines = self.lines.to_vec();
        let bad = parse(&lines);
        lines[self.fix.0] = self.fix.1;
        (bad, parse(&lines))
    }
}

fn parse(lines: &[&str]) -> History {
    History::new(lines.iter().map(|line| parse_operation(line)).collect())
}

fn parse_operation(line: &str) -> Operation {
    let (request, response) =
        line.split_once(" -> ").map_or((line, None), |(request, response)| (request, Some(response)));
    let (request, outcome) = match request.split_at(request.len() - 2) {
        (request, " ?") => (request, Outcome::Unknown),
        (request, " !") => (request, Outcome::Failed),
        _ => (request, Outcome::Ok(Answer::Done)),
    };
    let words: Vec<&str> = request.split_whitespace().collect();
    let (invoked, returned) = words[1].split_once('-').expect("times");
    let key = || DataKey::new(words[3].to_owned());
    let call = match words[2] {
        "get" => Call::Get { key: key() },
        "put" => Call::Put { key: key(), value: words[4].to_owned().into() },
        "del" => Call::Delete { key: key() },
        "cas" => Call::Cas { key: key(), expected: value(words[4]), value: words[5].to_owned().into() },
        scan => Call::Scan(Range {
            cf: Cf::Default,
            start: value(words[3]).unwrap_or_default(),
            end: value(words[4]).unwrap_or_default(),
            limit: words[5].parse().expect("a limit"),
            reverse: scan == "rscan",
        }),
    };
    let outcome = response.map_or(outcome, |response| Outcome::Ok(parse_answer(&call, response)));
    let number = |text: &str| text.parse().expect("a number");
    Operation {
        client: number(words[0]),
        call,
        invoked: number(invoked),
        returned: number(returned),
        outcome,
    }
}

fn value(word: &str) -> Option<Bytes> {
    (word != "-").then(|| word.to_owned().into())
}

fn parse_answer(call: &Call, response: &str) -> Answer {
    let words = response.split_whitespace();
    match call {
        Call::Scan(_) => Answer::Pairs(
            words
                .filter_map(|pair| pair.split_once('='))
                .map(|(key, value)| (key.to_owned().into(), value.to_owned().into()))
                .collect(),
        ),
        Call::Cas { .. } => {
            let words: Vec<&str> = words.collect();
            Answer::Swapped { done: words[0] == "yes", previous: value(words[1]) }
        }
        _ => Answer::Value(value(response)),
    }
}

macro_rules! cases {
    ($($name:literal [$($line:literal)*] fix $at:literal $fix:literal expect $expected:literal;)*) => {
        /// Returns all known invalid histories.
        pub fn cases() -> Vec<Case> {
            vec![$(Case { name: $name, lines: &[$($line),*], fix: ($at, $fix), expected_text: $expected }),*]
        }
    };
}

cases! {
    "a read of what was overwritten"
        ["1 0-10 put k a" "1 20-30 put k b" "2 40-50 get k -> a"]
        fix 2 "2 40-50 get k -> b" expect "stale";
    "a stale read becomes right if it began earlier"
        ["1 0-10 put k a" "1 20-30 put k b" "2 31-50 get k -> a"]
        fix 2 "2 30-50 get k -> a" expect "stale";
    "a write that was acknowledged and is gone"
        ["1 0-10 put k a" "2 20-30 get k -> -"]
        fix 1 "2 20-30 get k -> a" expect "lost";
    "a write that was acknowledged, gone after a while"
        ["1 0-10 put k a" "2 20-30 get k -> a" "2 40-50 get k -> -"]
        fix 2 "2 40-50 get k -> a" expect "lost";
    "a deleted value is back"
        ["1 0-10 put k a" "1 20-30 del k" "2 40-50 get k -> a"]
        fix 2 "2 40-50 get k -> -" expect "a deleted value that reappeared";
    "a delete that was refused, and happened"
        ["1 0-10 put k a" "1 20-30 del k !" "2 40-50 get k -> -"]
        fix 1 "1 20-30 del k ?" expect "lost";
    "a write that was refused, and happened"
        ["1 0-10 put k a !" "2 20-30 get k -> a"]
        fix 0 "1 0-10 put k a ?" expect "rejected";
    "a value that nobody wrote"
        ["1 0-10 put k a" "2 20-30 get k -> b"]
        fix 1 "2 20-30 get k -> a" expect "No client ever wrote";
    "a value of another key"
        ["1 0-10 put k a" "1 20-30 put l b" "2 40-50 get k -> b"]
        fix 2 "2 40-50 get l -> b" expect "No client ever wrote";
    "a read from the future"
        ["2 0-10 get k -> a" "1 20-30 put k a"]
        fix 1 "1 10-30 put k a" expect "not yet written";
    "a read from the future, of a write of unknown outcome"
        ["2 0-10 get k -> a" "1 20-30 put k a ?"]
        fix 1 "1 5-30 put k a ?" expect "not yet written";
    "two readers disagree about the order of two writes"
        ["1 0-90 put k a" "2 0-90 put k b" "3 10-20 get k -> a" "3 30-40 get k -> b" "4 50-60 get k -> a"]
        fix 4 "4 50-60 get k -> b" expect "No order";
    "two readers see two writes in opposite orders"
        ["1 0-90 put k a" "2 0-90 put k b" "3 10-20 get k -> a" "4 10-20 get k -> b" "3 30-40 get k -> b" "4 30-40 get k -> a"]
        fix 5 "4 30-40 get k -> b" expect "No order";
    "a new value is seen, then the old one again"
        ["1 0-10 put k a" "1 20-90 put k b" "2 30-40 get k -> b" "3 50-60 get k -> a"]
        fix 3 "3 40-60 get k -> a" expect "stale";
    "a new value is seen, then the old one again; the write has no answer"
        ["1 0-10 put k a" "1 20-25 put k b ?" "2 30-40 get k -> b" "3 50-60 get k -> a"]
        fix 3 "3 50-60 get k -> b" expect "stale";
    "a write takes effect twice"
        ["1 0-10 put k a" "2 20-30 put k b" "3 40-50 get k -> b" "3 60-70 get k -> a"]
        fix 3 "3 60-70 get k -> b" expect "stale";
    "a write of unknown outcome takes effect twice"
        ["1 0-10 put k a ?" "3 20-30 get k -> a" "2 40-50 put k b" "3 60-70 get k -> b" "3 80-90 get k -> a"]
        fix 4 "3 80-90 get k -> b" expect "stale";
    "a compare-and-swap takes effect twice"
        ["1 0-10 put k a" "2 20-30 cas k a b -> yes a" "1 40-50 put k a" "3 60-70 get k -> b"]
        fix 3 "3 60-70 get k -> a" expect "stale";
    "two compare-and-swaps from the same value both succeed"
        ["1 0-10 put k a" "2 20-90 cas k a b -> yes a" "3 20-90 cas k a c -> yes a"]
        fix 2 "3 20-90 cas k a c -> no b" expect "No order";
    "two compare-and-swaps both create the key"
        ["2 0-10 cas k - b -> yes -" "3 5-20 cas k - c -> yes -"]
        fix 1 "3 5-20 cas k - c -> no b" expect "No order";
    "a compare-and-swap saw a stale value"
        ["1 0-10 put k a" "1 20-30 put k b" "2 40-50 cas k a c -> yes a"]
        fix 2 "2 40-50 cas k b c -> yes b" expect "stale";
    "a compare-and-swap was refused for a value that is gone"
        ["1 0-10 put k a" "1 20-30 put k b" "2 40-50 cas k b c -> no a"]
        fix 2 "2 40-50 cas k b c -> yes b" expect "stale";
    "a compare-and-swap that was refused has an effect"
        ["1 0-10 put k a" "2 20-30 cas k b c -> no a" "3 40-50 get k -> c"]
        fix 2 "3 40-50 get k -> a" expect "No client ever wrote";
    "a compare-and-swap of unknown outcome that cannot have had an effect"
        ["1 0-10 put k a" "2 20-30 cas k b c ?" "3 40-50 get k -> c"]
        fix 1 "2 20-30 cas k a c ?" expect "No order";
    "a compare-and-swap refused although the value was the expected one"
        ["1 0-10 put k a" "2 20-30 cas k a c -> no a"]
        fix 1 "2 20-30 cas k b c -> no a" expect "No order";
    "a lost update: a compare-and-swap overwrites a put that came between"
        ["1 0-10 put k a" "2 20-60 cas k a c -> yes a" "1 30-40 put k b" "3 45-50 get k -> b" "3 70-80 get k -> c"]
        fix 1 "2 20-60 cas k b c -> yes b" expect "No order";
    "a torn scan"
        ["1 0-10 put k a" "1 20-30 put l a" "1 40-50 put k b" "1 60-70 put l b" "2 0-100 scan - - 9 -> k=a l=b"]
        fix 4 "2 0-100 scan - - 9 -> k=b l=b" expect "not atomic";
    "a torn scan sees a new key and misses an older one"
        ["1 0-10 put k a" "1 20-30 put l a" "2 0-100 scan - - 9 -> l=a"]
        fix 2 "2 0-100 scan - - 9 -> k=a" expect "not atomic";
    "a scan misses a key"
        ["1 0-10 put k a" "1 20-30 put l a" "2 40-50 scan - - 9 -> l=a"]
        fix 2 "2 40-50 scan l - 9 -> l=a" expect "lost";
    "a scan finds a deleted key"
        ["1 0-10 put k a" "1 20-30 put l a" "1 40-50 del k" "2 60-70 scan - - 9 -> k=a l=a"]
        fix 2 "1 40-50 del k !" expect "a deleted value that reappeared";
    "a scan goes beyond its end"
        ["1 0-10 put k a" "1 20-30 put l a" "2 40-50 scan - l 9 -> k=a l=a"]
        fix 2 "2 40-50 scan - m 9 -> k=a l=a" expect "No order";
    "a scan returns more than its limit"
        ["1 0-10 put k a" "1 20-30 put l a" "2 40-50 scan - - 1 -> k=a l=a"]
        fix 2 "2 40-50 scan - - 1 -> k=a" expect "No order";
    "a scan skips a key before its limit"
        ["1 0-10 put k a" "1 20-30 put l a" "2 40-50 scan - - 1 -> l=a"]
        fix 2 "2 40-50 rscan - - 1 -> l=a" expect "lost";
    "a scan backwards runs forwards"
        ["1 0-10 put k a" "1 20-30 put l a" "2 40-50 rscan - - 9 -> k=a l=a"]
        fix 2 "2 40-50 rscan - - 9 -> l=a k=a" expect "No order";
    "two scans disagree about the order of two writes"
        ["1 0-90 put k a" "2 0-90 put l a" "3 10-20 scan - - 9 -> k=a" "4 30-40 scan - - 9 -> l=a"]
        fix 3 "4 30-40 scan - - 9 -> k=a l=a" expect "No order";
    "two overlapping scans disagree about the order of two writes"
        ["1 0-90 put k a" "2 0-90 put l a" "3 10-40 scan - - 9 -> k=a" "4 10-40 scan - - 9 -> l=a"]
        fix 3 "4 10-40 scan - - 9 ->  " expect "not atomic";
}

#[test]
fn known_bad_histories_are_rejected_and_their_corrections_accepted() {
    assert!(cases().len() >= 30);
    for case in cases() {
        let (bad, good) = case.histories();
        assert!(
            !brute::is_linearizable(&bad) && brute::is_linearizable(&good),
            "{} is not what it says",
            case.name
        );
        assert_eq!(check(&good, BUDGET), Verdict::Ok, "{}", case.name);
        let Verdict::Illegal(explanation) = check(&bad, BUDGET) else { panic!("{} is accepted", case.name) };
        println!("{}: {explanation}", case.name);
        assert!(explanation.contains(case.expected_text), "{}: {explanation}", case.name);
    }
}
