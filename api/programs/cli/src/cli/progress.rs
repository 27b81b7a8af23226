//! The progress of a long command, on standard error: a bar on a terminal, and otherwise a line now and then.

use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use archive::Step;
use indicatif::{ProgressBar, ProgressStyle};

use client::output::eprint_line;

/// Without a terminal, a command that is quicker than this prints nothing.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(100);
const BAR: &str = "{msg} {bar:30} {percent}%, {eta} left";
const SPINNER: &str = "{spinner} {msg} ({elapsed})";

/// Dropping it clears the bar.
pub struct Progress {
    /// None without a terminal.
    bar: Option<ProgressBar>,
    last_line: Mutex<Instant>,
}

impl Progress {
    pub fn start(what: &str) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::no_length();
            bar.enable_steady_tick(TICK);
            bar
        });
        let last_line = Mutex::new(Instant::now());
        let progress = Self { bar, last_line };
        progress.doing(what);
        progress
    }

    /// A step of unknown length.
    pub fn doing(&self, what: &str) {
        match &self.bar {
            Some(bar) => show(bar, SPINNER, what),
            None => self.line(what, Instant::now()),
        }
    }

    pub fn advance(&self, what: &str, done: u64, total: u64) {
        let Some(bar) = &self.bar else {
            let percent = done.min(total).saturating_mul(100) / total.max(1);
            return self.line(&format!("{what}: {percent}%"), Instant::now());
        };
        if bar.message() != what {
            bar.reset_eta();
        }
        bar.set_length(total);
        bar.set_position(done);
        show(bar, BAR, what);
    }

    pub fn of_archive(&self, progress: archive::Progress) {
        let what = match progress.step {
            Step::Loading => "Loading the backup",
            Step::CheckingHistory => "Checking the history",
            Step::CheckingBases => "Checking the bases",
        };
        self.advance(what, progress.done, progress.total);
    }

    fn line(&self, text: &str, now: Instant) {
        if self.is_line_due(now) {
            eprint_line(text);
        }
    }

    fn is_line_due(&self, now: Instant) -> bool {
        let mut last = self
            .last_line
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let is_due = now.duration_since(*last) >= LINE_INTERVAL;
        if is_due {
            *last = now;
        }
        is_due
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

fn show(bar: &ProgressBar, template: &str, what: &str) {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_message(what.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_terminal_lines_are_occasional() {
        let start = Instant::now();
        let progress = Progress {
            bar: None,
            last_line: Mutex::new(start),
        };
        let seconds = (0..30).filter(|s| progress.is_line_due(start + Duration::from_secs(*s)));
        assert_eq!(seconds.collect::<Vec<_>>(), [10, 20]);
    }
}
