//! Divides the points of a part among the tests that count.

use anyhow::{Context, Result};
use course::added_tests;
use course::config::{CourseConfig, FILE};
use course::manifest::Part;
use verdict::TestInfo;

/// Returns the tests that count for `part`: all of `tests`, except those that the instructor has excluded
/// in `course.toml` ("dropped" tests). Their points are scaled to add up to the part's fixed total. That
/// total does not depend on the list of tests, so it is known even when the tests do not compile. Added
/// tests keep their points.
///
/// # Errors
/// A dropped test does not exist, no test remains, or the part has fewer points than tests.
pub fn counted_tests(config: &CourseConfig, part: &Part, mut tests: Vec<TestInfo>) -> Result<Vec<TestInfo>> {
    config.check_dropped_among(part, &Vec::from_iter(tests.iter().map(|test| test.name.clone())))?;
    tests.retain(|test| !config.dropped_tests.contains(&test.name));
    let added: Vec<TestInfo> = tests.extract_if(.., |test| added_tests::is_added(&test.name)).collect();
    let total = part.points.saturating_sub(added.iter().map(|test| test.points).sum());
    let points: Vec<u32> = tests.iter().map(|test| test.points).collect();
    let scaled = scale(&points, total).with_context(|| {
        format!(
            "part {} cannot divide {total} points among {} tests: keep at least one test and one point per test. \
             To change what a part is worth, use `weights` in {FILE}",
            part.id,
            tests.len()
        )
    })?;
    tests.iter_mut().zip(scaled).for_each(|(test, points)| test.points = points);
    Ok([tests, added].concat())
}

/// Scales `points` proportionally so that they add up to `total`. Every positive entry stays positive;
/// returns `None` if that is impossible.
fn scale(points: &[u32], total: u32) -> Option<Vec<u32>> {
    if points.iter().sum::<u32>() == total {
        return Some(points.to_vec());
    }
    let mut scaled: Vec<u32> = points.iter().map(|points| u32::from(*points > 0)).collect();
    // Each further point goes to the entry that is furthest below its share (the Sainte-Laguë method).
    for _ in 0..total.checked_sub(scaled.iter().sum())? {
        let priority = |n: usize| f64::from(points[n]) / f64::from(2 * scaled[n] + 1);
        let next = (0..points.len()).rev().max_by(|a, b| priority(*a).total_cmp(&priority(*b)))?;
        scaled[next] += 1;
    }
    Some(scaled)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use course::manifest::Course;

    use super::*;

    #[test]
    fn an_added_test_keeps_its_points_when_another_is_dropped() {
        let test = |name: &str, points| TestInfo {
            name: format!("2aa::{name}"),
            points,
            about: String::new(),
            handout: String::new(),
            kind: verdict::TestKind::Unit,
            seeds: 0,
            limit_ms: 0,
        };
        let course = Course::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        let part = Part { points: 97, ..course.part("2aa").unwrap().clone() };
        let config = CourseConfig { dropped_tests: vec!["2aa::b".into()], ..CourseConfig::default() };
        let tests = counted_tests(&config, &part, vec![test("a", 60), test("b", 30), test("hidden::c", 7)]);
        assert_eq!(Vec::from_iter(tests.unwrap().iter().map(|test| test.points)), [90, 7]);
    }

    #[test]
    fn scaled_points_add_up_and_stay_positive() {
        assert_eq!(scale(&[1, 2, 7], 10), Some(vec![1, 2, 7]));
        assert_eq!(scale(&[1, 2, 7], 20), Some(vec![2, 4, 14]));
        assert_eq!(scale(&[1, 2, 7], 11), Some(vec![1, 2, 8]));
        assert_eq!(scale(&[1, 2, 70], 3), Some(vec![1, 1, 1]));
        assert_eq!(scale(&[1, 2, 7], 2), None);
        assert_eq!(scale(&[], 2), None);
    }
}
