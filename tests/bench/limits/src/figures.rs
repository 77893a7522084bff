//! Statistics and unit conversions for measurements: quantiles, the longest gap between events, MB and
//! milliseconds.

use std::time::Duration;

/// Returns the quantile `q` of `values` by the nearest-rank method, or zero if there are none.
pub fn quantile(mut values: Vec<Duration>, q: f64) -> Duration {
    values.sort_unstable();
    let rank = (values.len() as f64 * q).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

/// Returns the longest interval between `from` and `to` that contains none of `times`.
pub fn longest_gap(times: &[Duration], from: Duration, to: Duration) -> Duration {
    let mut inside: Vec<Duration> = times.iter().copied().filter(|time| (from..to).contains(time)).collect();
    inside.sort_unstable();
    inside.push(to);
    let mut last = from;
    let gaps = inside.into_iter().map(|time| time - std::mem::replace(&mut last, time));
    gaps.max().unwrap_or_default()
}

/// Converts bytes to MB (millions of bytes).
pub fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

/// Converts a duration to fractional milliseconds.
pub fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(value: u64) -> Duration {
        Duration::from_millis(value)
    }

    #[test]
    fn a_quantile_is_one_of_the_values() {
        let values: Vec<_> = (1..=100).rev().map(ms).collect();
        assert_eq!(quantile(values.clone(), 0.99), ms(99));
        assert_eq!(quantile(values.clone(), 0.5), ms(50));
        assert_eq!(quantile(values.clone(), 1.0), ms(100));
        assert_eq!(quantile(values, 0.0), ms(1));
        assert_eq!(quantile(vec![ms(7)], 0.99), ms(7));
        assert_eq!(quantile(Vec::new(), 0.99), ms(0));
    }

    #[test]
    fn longest_gap_includes_both_ends_of_the_period() {
        let times = [ms(30), ms(10), ms(20), ms(99)];
        assert_eq!(longest_gap(&times, ms(0), ms(35)), ms(10));
        assert_eq!(longest_gap(&times, ms(0), ms(80)), ms(50));
        assert_eq!(longest_gap(&times, ms(12), ms(31)), ms(10));
        assert_eq!(longest_gap(&times, ms(31), ms(90)), ms(59));
        assert_eq!(longest_gap(&[], ms(5), ms(9)), ms(4));
    }
}
