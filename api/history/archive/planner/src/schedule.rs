//! When each task last ran, and when it may run again.

use std::collections::BTreeMap;

use crate::action::{Lane, Task};

const DAY_S: u64 = 86_400;

#[derive(Clone, Debug, Default)]
pub struct Schedule {
    runs: BTreeMap<Task, Run>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Run {
    started_s: u64,
    /// When the last completed run ended.
    ended_s: Option<u64>,
    is_running: bool,
    /// Consecutive failures.
    failures: u32,
}

/// Seconds between two runs.
struct Pace {
    /// From the start of a run that succeeded.
    period: u64,
    /// From the end of a run that failed. It doubles with each further failure.
    first_retry: u64,
    last_retry: u64,
}

/// `list_s` is [`crate::Policy::list_s`].
fn pace(task: Task, list_s: u64) -> Pace {
    let (period, first_retry, last_retry) = match task {
        Task::Claim => (10, 5, 5),
        Task::CheckKeys => (30, 30, 30),
        // It fails for as long as the store keeps replaced keys.
        Task::SweepKeys => (900, 10, 900),
        // This much may be lost with all servers at once.
        Task::Upload => (5, 5, 5),
        Task::List => (list_s, list_s.min(60), list_s),
        Task::Merge | Task::VerifyMerge | Task::Delete => (0, list_s, 72 * list_s),
        Task::WriteBase => (list_s, list_s, 12 * list_s),
        Task::VerifyBase => (0, 12 * list_s, 12 * list_s),
        // An expiry lists the whole archive.
        Task::Expire => (72 * list_s, 12 * list_s, 72 * list_s),
        // Pruned history cannot be repaired, so an attempt counts as a failure until the damage is gone.
        Task::Repair => (5, 90, DAY_S / 4),
        Task::Identify | Task::Prove => (60, 15, 15),
        Task::Extend => (1, 1, 1),
        // Old files that cannot be read may be in cold storage, and stay so.
        Task::CheckOlder => (DAY_S, 60, DAY_S / 4),
        Task::Fold => (DAY_S, 300, 3_600),
    };
    Pace {
        period,
        first_retry,
        last_retry,
    }
}

impl Schedule {
    pub fn start(&mut self, task: Task, now_s: u64) {
        let run = self.runs.entry(task).or_default();
        run.started_s = now_s;
        run.is_running = true;
    }

    pub fn finish(&mut self, task: Task, now_s: u64, has_succeeded: bool) {
        let run = self.runs.entry(task).or_default();
        run.ended_s = Some(now_s);
        run.is_running = false;
        run.failures = if has_succeeded {
            0
        } else {
            run.failures.saturating_add(1)
        };
    }

    /// Makes a task due at once, unless it is running.
    pub fn forget(&mut self, task: Task) {
        self.runs
            .retain(|other, run| *other != task || run.is_running);
    }

    /// For a lane whose work was abandoned.
    pub fn clear(&mut self, lane: Lane) {
        self.runs.retain(|task, _| task.lane() != lane);
    }

    /// Whether the task's last completed run failed.
    pub fn is_failing(&self, task: Task) -> bool {
        self.runs.get(&task).is_some_and(|run| run.failures > 0)
    }

    pub(crate) fn is_idle(&self, lane: Lane) -> bool {
        let mut runs = self.runs.iter();
        !runs.any(|(task, run)| run.is_running && task.lane() == lane)
    }

    /// When the task's last completed run ended, if it succeeded.
    pub(crate) fn succeeded_s(&self, task: Task) -> Option<u64> {
        self.runs
            .get(&task)
            .filter(|run| run.failures == 0)?
            .ended_s
    }

    pub(crate) fn due_s(&self, task: Task, list_s: u64) -> u64 {
        let Some(run) = self.runs.get(&task) else {
            return 0;
        };
        let pace = pace(task, list_s);
        match run.failures.checked_sub(1) {
            None => run.started_s + pace.period,
            Some(doublings) => {
                let delay = pace.first_retry << doublings.min(16);
                run.ended_s.unwrap_or_default() + delay.min(pace.last_retry)
            }
        }
    }
}
