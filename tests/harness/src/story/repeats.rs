//! Folds the repetitions in an event log.

use std::cmp::Reverse;

use crate::output::MARKER;

/// Maximum number of lines in a block whose repetitions are folded.
const BLOCK_LINES_MAX: usize = 12;
/// Minimum number of blocks that are folded although their numbers differ.
const SIMILAR_BLOCKS_MIN: usize = 6;

/// Replaces the repetitions of a block of lines with their count. Of many blocks that differ only in their
/// numbers, keeps the first and the last two. Never folds what the code under test has printed.
pub(super) fn fold(lines: &[String]) -> Vec<String> {
    let shapes: Vec<String> =
        lines.iter().map(|line| line.replace(|c: char| c.is_ascii_digit(), "")).collect();
    let (mut folded, mut index) = (Vec::new(), 0);
    while index < lines.len() {
        if let Some((length, count)) = longest_repetition(&lines[index..], 3) {
            folded.extend_from_slice(&lines[index..index + length]);
            let block =
                if length == 1 { "line repeats".to_owned() } else { format!("{length} lines repeat") };
            folded.push(format!("... the last {block} {} more times", count - 1));
            index += length * count;
        } else if let Some((length, count)) = longest_repetition(&shapes[index..], SIMILAR_BLOCKS_MIN)
            // Exact repetitions say more, so leave the lines that lead up to them.
            && longest_repetition(&lines[index + length * (count / 2)..], 3).is_none()
        {
            folded.extend_from_slice(&lines[index..index + length]);
            folded.push(format!("... {} more such lines, with other numbers", length * (count - 3)));
            index += length * (count - 2);
        } else {
            folded.push(lines[index].clone());
            index += 1;
        }
    }
    folded
}

/// Returns the length and the count of the equal blocks that cover the most lines at the start of `lines`.
/// There must be at least `count_min` of them.
fn longest_repetition(lines: &[String], count_min: usize) -> Option<(usize, usize)> {
    let length_max = lines.iter().take(BLOCK_LINES_MAX).take_while(|line| !line.starts_with(MARKER)).count();
    (1..=length_max)
        .map(|length| (length, lines.chunks(length).take_while(|block| **block == lines[..length]).count()))
        .filter(|(_, count)| *count >= count_min)
        .min_by_key(|(length, count)| Reverse(length * count))
}

#[cfg(test)]
mod tests {
    fn fold(lines: &str) -> String {
        super::fold(&Vec::from_iter(lines.split(' ').map(str::to_owned))).join(" ")
    }

    #[test]
    fn repeated_blocks_of_lines_are_folded_with_a_count() {
        assert_eq!(fold("x a b a b a b a y"), "x a b ... the last 2 lines repeat 2 more times a y");
        assert_eq!(fold("a1 a2 a2 a2 a2 a2 a2"), "a1 a2 ... the last line repeats 5 more times");
    }

    #[test]
    fn only_many_similar_lines_are_folded() {
        assert_eq!(fold("a1 a2 a3 a4 a5"), "a1 a2 a3 a4 a5");
        assert_eq!(fold("a5 a6 a7 a8 a9 a10"), "a5 ... 3 more such lines, with other numbers a9 a10");
    }
}
