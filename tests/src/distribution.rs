//! A distribution of durations, reported as quantiles.

use std::fmt;
use std::time::Duration;

/// A sorted list of durations. Displayed as `n 12, min 1501, median 1803, p90 2011, max 2240 ms`.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    durations: Vec<Duration>,
}

impl Distribution {
    /// Adds a duration.
    pub fn add(&mut self, time: Duration) {
        let index = self.durations.partition_point(|other| *other <= time);
        self.durations.insert(index, time);
    }

    /// Returns the number of durations.
    pub fn len(&self) -> usize {
        self.durations.len()
    }

    /// Returns whether there are no durations.
    pub fn is_empty(&self) -> bool {
        self.durations.is_empty()
    }

    /// Returns the quantile for `fraction` (0 to 1) by the nearest-rank method, so the result is a
    /// measured value.
    pub fn quantile(&self, fraction: f64) -> Duration {
        // The count is small, so these casts lose no precision.
        let rank = (self.durations.len() as f64 * fraction).ceil() as usize;
        self.durations
            .get(rank.clamp(1, self.durations.len().max(1)) - 1)
            .copied()
            .unwrap_or_default()
    }

    /// Returns Markdown table cells such as `| 12 | 1501 | 1803 | 2011 | 2240 |`: count, minimum,
    /// median, p90 and maximum. Times are in milliseconds, with two decimals below 10 ms.
    pub fn row(&self) -> String {
        self.row_of(&[0.0, 0.5, 0.9, 1.0])
    }

    /// Like [`Distribution::row`], with the count and the quantiles for `fractions`.
    pub fn row_of(&self, fractions: &[f64]) -> String {
        let ms = |fraction: &f64| match self.quantile(*fraction) {
            short if short.as_millis() < 10 && !short.is_zero() => {
                format!("{:.2}", short.as_secs_f64() * 1e3)
            }
            time => time.as_millis().to_string(),
        };
        format!(
            "| {} | {} |",
            self.len(),
            fractions.iter().map(ms).collect::<Vec<_>>().join(" | ")
        )
    }
}

/// The column headings for [`Distribution::row`], without the left border of the first cell.
pub const ROW_HEADER: &str = "n | min | median | p90 | max |";

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |fraction| self.quantile(fraction).as_millis();
        write!(
            f,
            "n {}, min {}, median {}, p90 {}, max {} ms",
            self.len(),
            ms(0.0),
            ms(0.5),
            ms(0.9),
            ms(1.0)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_measured_values() {
        let mut durations = Distribution::default();
        assert_eq!(durations.row(), "| 0 | 0 | 0 | 0 | 0 |");
        for ms in [30, 10, 100, 20, 40, 50, 60, 70, 80, 90] {
            durations.add(Duration::from_millis(ms));
        }
        assert_eq!(durations.row(), "| 10 | 10 | 50 | 90 | 100 |");
        assert_eq!(
            durations.to_string(),
            "n 10, min 10, median 50, p90 90, max 100 ms"
        );
    }
}
