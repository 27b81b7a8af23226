//! Follows the thresholds over time: which are met, which have outlasted their grace period, and which conditions hold. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::resources::config::EvictionConfig;
use crate::resources::host::Level;
use crate::resources::pressure::{Pressure, Pressures};
use crate::resources::thresholds::{Signal, Threshold};

/// A signal that could not be read is missing, and meets no threshold.
pub(super) type Levels = BTreeMap<Signal, Level>;

/// A threshold that calls for an eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Breach {
    pub signal: Signal,
    pub hard: bool,
    pub threshold: u64,
    pub available: u64,
}

impl Breach {
    /// Lower is more urgent: hard thresholds first, and among them memory.
    pub fn urgency(&self) -> (bool, Pressure) {
        (!self.hard, self.signal.pressure())
    }
}

pub(super) struct Monitor {
    thresholds: Vec<Tracked>,
    transition_period: Duration,
    last_met: BTreeMap<Pressure, Instant>,
}

struct Tracked {
    threshold: Threshold,
    met_since: Option<Instant>,
    /// It has been met for its grace period, and so stays met until the minimum is reclaimed.
    due: bool,
}

impl Monitor {
    pub fn new(config: &EvictionConfig) -> Self {
        let track = |threshold| Tracked {
            threshold,
            met_since: None,
            due: false,
        };
        Monitor {
            thresholds: config.thresholds().into_iter().map(track).collect(),
            transition_period: config.transition_period,
            last_met: BTreeMap::new(),
        }
    }

    /// The conditions that hold, and the most urgent breach. A soft threshold sets its condition before its grace period is over.
    pub fn update(&mut self, levels: &Levels, now: Instant) -> (Pressures, Option<Breach>) {
        let period = self.transition_period;
        self.last_met
            .retain(|_, at| now.duration_since(*at) < period);
        let mut breaches = Vec::new();
        for tracked in &mut self.thresholds {
            let threshold = tracked.threshold;
            let level = levels.get(&threshold.signal).filter(|level| {
                let reclaim = if tracked.due {
                    threshold.minimum_reclaim.of(level.capacity)
                } else {
                    0
                };
                level.available < threshold.below.of(level.capacity).saturating_add(reclaim)
            });
            let Some(level) = level else {
                (tracked.met_since, tracked.due) = (None, false);
                continue;
            };
            self.last_met.insert(threshold.signal.pressure(), now);
            let since = *tracked.met_since.get_or_insert(now);
            tracked.due = now.duration_since(since) >= threshold.grace.unwrap_or_default();
            breaches.extend(tracked.due.then_some(Breach {
                signal: threshold.signal,
                hard: threshold.grace.is_none(),
                threshold: threshold.below.of(level.capacity),
                available: level.available,
            }));
        }
        let pressures = self.last_met.keys().copied().collect();
        (pressures, breaches.into_iter().min_by_key(Breach::urgency))
    }

    /// The first disk signal whose threshold the last update found met, also within its grace period.
    pub fn met_disk_signal(&self) -> Option<Signal> {
        let met = self.thresholds.iter().filter(|it| it.met_since.is_some());
        let signals = met.map(|it| it.threshold.signal);
        signals.filter(|it| it.pressure() == Pressure::Disk).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::thresholds::{Amount, parse_thresholds};

    fn level(available: u64) -> Level {
        Level {
            available,
            capacity: 1000,
        }
    }

    #[test]
    fn grace_periods_minimum_reclaim_and_the_transition_period() {
        let mut monitor = Monitor::new(&EvictionConfig {
            hard: parse_thresholds("nodefs.available<10%").unwrap(),
            soft: parse_thresholds("nodefs.available<300").unwrap(),
            soft_grace: [(Signal::NodeFs, Duration::from_secs(10))].into(),
            minimum_reclaim: [(Signal::NodeFs, Amount::Absolute(50))].into(),
            transition_period: Duration::from_secs(60),
            max_pod_grace_s: 0,
        });
        let (start, hard, soft) = (Instant::now(), Some(true), Some(false));
        for (second, available, under_pressure, breach) in [
            (0, 300, false, None),
            (1, 299, true, None),
            // The grace period begins again.
            (5, 300, true, None),
            (6, 299, true, None),
            (15, 299, true, None),
            (16, 299, true, soft),
            (17, 99, true, hard),
            (18, 149, true, hard),
            (19, 150, true, soft),
            (20, 349, true, soft),
            (21, 350, true, None),
            (79, 349, true, None),
            (80, 349, false, None),
        ] {
            let levels = Levels::from([(Signal::NodeFs, level(available))]);
            let (pressures, found) = monitor.update(&levels, start + Duration::from_secs(second));
            assert_eq!(
                (
                    pressures.contains(&Pressure::Disk),
                    found.map(|found| found.hard)
                ),
                (under_pressure, breach),
                "second {second}"
            );
        }
    }

    #[test]
    fn each_signal_sets_its_condition_and_memory_is_relieved_first() {
        let config = EvictionConfig {
            hard: parse_thresholds("memory.available<5,imagefs.inodesFree<5,pid.available<5")
                .unwrap(),
            ..EvictionConfig::default()
        };
        let (inodes, pids, memory) = (
            Signal::ImageFsInodes,
            Signal::Pids,
            Signal::AllocatableMemory,
        );
        let mut monitor = Monitor::new(&config);
        for (low, conditions, first) in [
            (
                vec![inodes, pids, memory],
                Pressure::ALL.to_vec(),
                Some(memory),
            ),
            (vec![pids], vec![Pressure::Pid], Some(pids)),
            (vec![inodes], vec![Pressure::Disk], Some(inodes)),
            (vec![Signal::NodeFs], vec![], None),
        ] {
            let levels = low.into_iter().map(|signal| (signal, level(4))).collect();
            let (pressures, breach) = monitor.update(&levels, Instant::now());
            assert_eq!(Vec::from_iter(pressures), conditions);
            assert_eq!(breach.map(|breach| breach.signal), first);
        }
    }
}
