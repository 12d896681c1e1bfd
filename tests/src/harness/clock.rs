//! Lets a test skew a node's clocks. The node reads `LABKEEPER_CLOCK_FILE` and distorts its clock
//! readings accordingly.
//!
//! `rate` is the speed of the boot clock, which measures leases (1.01 is one percent fast).
//! `step_ms` is the offset of the wall clock, which timestamps samples.

use std::path::PathBuf;

/// The file that sets a node's clock skew.
#[derive(Debug)]
pub struct ClockFile {
    path: PathBuf,
    rate: f64,
    step_ms: i64,
    stamps: bool,
}

impl ClockFile {
    /// Creates the file with no skew.
    pub fn create(path: PathBuf) -> anyhow::Result<Self> {
        let clock = Self {
            path,
            rate: 1.0,
            step_ms: 0,
            stamps: false,
        };
        clock.write()?;
        Ok(clock)
    }

    /// Returns the environment variable that points a node to this file.
    pub fn env_var(&self) -> (String, String) {
        (
            "LABKEEPER_CLOCK_FILE".into(),
            self.path.display().to_string(),
        )
    }

    /// Steps the wall clock by `ms` milliseconds, relative to its current offset.
    pub fn step(&mut self, ms: i64) -> anyhow::Result<()> {
        self.step_ms += ms;
        self.write()
    }

    /// Makes the node timestamp log entries with the skewed clock too. Use this when all nodes of a
    /// site run at a different date.
    pub fn skew_entry_timestamps(&mut self) -> anyhow::Result<()> {
        self.stamps = true;
        self.write()
    }

    /// Sets the clock rate.
    pub fn set_rate(&mut self, rate: f64) -> anyhow::Result<()> {
        self.rate = rate;
        self.write()
    }

    /// Replaces the file atomically, because the node may read it at any moment.
    fn write(&self) -> anyhow::Result<()> {
        let draft = self.path.with_extension("clock-draft");
        std::fs::write(
            &draft,
            format!(
                "rate = {:?}\nstep_ms = {}\nstamps = {}\n",
                self.rate, self.step_ms, self.stamps
            ),
        )?;
        std::fs::rename(&draft, &self.path)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_accumulate_and_rate_is_written_as_float() {
        let dir = tempfile::tempdir().unwrap();
        let mut clock = ClockFile::create(dir.path().join("c.clock")).unwrap();
        assert_eq!(
            std::fs::read_to_string(&clock.path).unwrap(),
            "rate = 1.0\nstep_ms = 0\nstamps = false\n"
        );
        clock.step(-5_000).unwrap();
        clock.step(1_000).unwrap();
        clock.set_rate(1.02).unwrap();
        assert_eq!(
            std::fs::read_to_string(&clock.path).unwrap(),
            "rate = 1.02\nstep_ms = -4000\nstamps = false\n"
        );
    }
}
