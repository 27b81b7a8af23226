//! The steps of a run in words, for the report of a failure.

use std::fmt;
use tokio::time::Instant;

pub struct Trace {
    started: Instant,
    lines: Vec<String>,
}

impl Trace {
    pub fn new() -> Self {
        Self {
            started: Instant::now(),
            lines: Vec::new(),
        }
    }

    /// Also logs the line, so that it appears among the servers' logs.
    pub fn note(&mut self, what: impl fmt::Display) {
        let line = format!("{:7.2} s  {what}", self.started.elapsed().as_secs_f64());
        tracing::info!("{line}");
        self.lines.push(line);
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n"))
    }
}

/// A term, with the count in its upper half and the rest in hexadecimal, if it is that large.
pub struct Term(pub u64);

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 >> 32 {
            0 => write!(f, "{}", self.0),
            count => write!(f, "{count}#{:08x}", self.0 as u32),
        }
    }
}
