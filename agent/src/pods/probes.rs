//! Runs a container's probes in one task: startup first, then liveness and readiness concurrently.
//!
//! Results go to the pod's worker. A probe never kills or restarts a container; the planner decides that.

mod grpc;
mod http_get;
mod request;
#[cfg(test)]
mod request_tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use types::pod::{Container, Probe};

use crate::instruments::ProbeCounts;
use crate::pods::plan::Verdict;
use crate::runtime::ContainerRuntime;
use request::Response;
pub use request::run_hook;

/// Verdicts that wait for a pod's worker. Past it the probes wait.
pub const VERDICT_QUEUE: usize = 16;

/// What a probing task needs to know of its container.
#[derive(Clone)]
pub struct Target {
    pub container_id: String,
    pub spec: Container,
    /// The pod's address.
    pub ip: String,
    pub runtime: Arc<dyn ContainerRuntime>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Startup,
    Liveness,
    Readiness,
}

/// What a task tells its pod's worker.
#[derive(Debug, Clone)]
pub struct ProbeResult {
    pub container_id: String,
    pub kind: Kind,
    /// Set when a threshold was crossed.
    pub passed: Option<bool>,
    /// The reason and message of a Warning.
    pub event: Option<(&'static str, String)>,
}

impl ProbeResult {
    pub fn apply(&self, verdict: &mut Verdict, spec: &Container) {
        match (self.kind, self.passed) {
            (Kind::Startup, Some(true)) => *verdict = initial(spec, true, false),
            (Kind::Startup, Some(false)) => verdict.failed = Some("startup"),
            (Kind::Liveness, Some(false)) => verdict.failed = Some("liveness"),
            (Kind::Readiness, Some(ready)) => verdict.ready = ready,
            (Kind::Liveness, Some(true)) | (_, None) => {}
        }
    }
}

/// Whether the container has a probe at all.
pub fn has_any(spec: &Container) -> bool {
    spec.startup_probe.is_some() || spec.liveness_probe.is_some() || spec.readiness_probe.is_some()
}

/// The verdict before any probe has answered. An adopted container keeps what was reported of it, so that an agent's restart takes
/// no pod out of its Services.
pub fn initial(spec: &Container, was_started: bool, was_ready: bool) -> Verdict {
    let started = spec.startup_probe.is_none() || was_started;
    Verdict {
        started,
        ready: started && (spec.readiness_probe.is_none() || was_ready),
        failed: None,
    }
}

/// Probes until it is aborted. `age` is how long the container has run. Once the pod is `terminating` only readiness goes on, so
/// that endpoints show the end of a drain and no probe cuts it short. While `may_kill` is false, a failed startup or liveness probe
/// starts its count again.
pub async fn run(
    target: Target,
    from: Verdict,
    age: Duration,
    terminating: CancellationToken,
    may_kill: Arc<AtomicBool>,
    results: mpsc::Sender<ProbeResult>,
    counts: Arc<ProbeCounts>,
) {
    let prober = Prober {
        target: &target,
        begin: Instant::now(),
        age,
        may_kill,
        results,
        counts,
    };
    let spec = &target.spec;
    if let Some(probe) = spec.startup_probe.as_ref().filter(|_| !from.started) {
        let startup = prober.repeat(Kind::Startup, probe, None);
        if terminating.run_until_cancelled(startup).await != Some(true) {
            return;
        }
    }
    let liveness = async {
        if let Some(probe) = &spec.liveness_probe {
            let liveness = prober.repeat(Kind::Liveness, probe, Some(true));
            terminating.run_until_cancelled(liveness).await;
        }
    };
    let readiness = async {
        if let Some(probe) = &spec.readiness_probe {
            prober
                .repeat(Kind::Readiness, probe, Some(from.ready))
                .await;
        }
    };
    tokio::join!(liveness, readiness);
}

struct Prober<'a> {
    target: &'a Target,
    begin: Instant,
    age: Duration,
    may_kill: Arc<AtomicBool>,
    results: mpsc::Sender<ProbeResult>,
    counts: Arc<ProbeCounts>,
}

impl Prober<'_> {
    async fn measured(&self, kind: Kind, probe: &Probe) -> Response {
        let begin = Instant::now();
        let response = request::probe(self.target, probe).await;
        let result = match response {
            Response::Success | Response::Warning(_) => "successful",
            Response::Failure(_) => "failed",
            Response::Error(_) => "unknown",
        };
        let mut counts = self.counts.lock();
        let own = counts
            .entry((self.target.spec.name.clone(), format!("{kind:?}")))
            .or_default();
        *own.results.entry(result).or_default() += 1;
        own.durations.observe(begin.elapsed().as_secs_f64());
        response
    }

    /// Runs one probe periodically. A startup or liveness probe ends with the first result that differs from `held`.
    async fn repeat(&self, kind: Kind, probe: &Probe, held: Option<bool>) -> bool {
        let delay = Duration::from_secs(u64::from(probe.initial_delay_seconds.unwrap_or(0)));
        let mut due = (self.begin + delay.saturating_sub(self.age)).max(Instant::now());
        let mut counter = ProbeCounter::new(probe, held);
        loop {
            sleep_until(due).await;
            let (mut passed, event) = match self.measured(kind, probe).await {
                Response::Success => (counter.count(true), None),
                Response::Warning(text) => (
                    counter.count(true),
                    Some(("ProbeWarning", format!("{kind:?} probe warning: {text}"))),
                ),
                Response::Failure(text) => (
                    counter.count(false),
                    Some(("Unhealthy", format!("{kind:?} probe failed: {text}"))),
                ),
                Response::Error(text) => {
                    let text =
                        format!("{kind:?} probe errored and resulted in unknown state: {text}");
                    (None, Some(("Unhealthy", text)))
                }
            };
            due = (due + period(probe)).max(Instant::now());

            let would_kill = kind != Kind::Readiness && passed == Some(false);
            if would_kill && !self.may_kill.load(Ordering::Relaxed) {
                passed = None;
                counter = ProbeCounter::new(probe, held);
            }

            if passed.is_none() && event.is_none() {
                continue;
            }
            let result = ProbeResult {
                container_id: self.target.container_id.clone(),
                kind,
                passed,
                event,
            };
            if self.results.send(result).await.is_err() {
                return false;
            }
            if let Some(passed) = passed.filter(|_| kind != Kind::Readiness) {
                return passed;
            }
        }
    }
}

fn period(probe: &Probe) -> Duration {
    Duration::from_secs(u64::from(probe.period_seconds.unwrap_or(10).max(1)))
}

/// Counts successes and failures in a row against the thresholds.
#[derive(Debug)]
struct ProbeCounter {
    success_threshold: u32,
    failure_threshold: u32,
    held: Option<bool>,
    last: Option<bool>,
    in_a_row: u32,
}

impl ProbeCounter {
    fn new(probe: &Probe, held: Option<bool>) -> Self {
        ProbeCounter {
            success_threshold: probe.success_threshold.unwrap_or(1).max(1),
            failure_threshold: probe.failure_threshold.unwrap_or(3).max(1),
            held,
            last: None,
            in_a_row: 0,
        }
    }

    /// The result when it changes.
    fn count(&mut self, ok: bool) -> Option<bool> {
        self.in_a_row = if self.last == Some(ok) {
            self.in_a_row.saturating_add(1)
        } else {
            1
        };
        self.last = Some(ok);
        let threshold = if ok {
            self.success_threshold
        } else {
            self.failure_threshold
        };
        if self.in_a_row < threshold || self.held == Some(ok) {
            return None;
        }
        self.held = Some(ok);
        Some(ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(success: u32, failure: u32, held: Option<bool>, answers: &str, expected: &str) {
        let probe = Probe {
            success_threshold: Some(success),
            failure_threshold: Some(failure),
            ..Default::default()
        };
        let mut counter = ProbeCounter::new(&probe, held);
        let found: String = answers
            .chars()
            .map(|answer| match counter.count(answer == '+') {
                None => '.',
                Some(true) => 'Y',
                Some(false) => 'N',
            })
            .collect();
        assert_eq!(
            found, expected,
            "success {success} failure {failure} held {held:?} {answers}"
        );
    }

    #[test]
    fn thresholds() {
        check(1, 3, Some(false), "+", "Y");
        check(1, 3, Some(true), "+--+---", "......N");
        check(2, 1, Some(false), "+-++-", "...YN");
        check(1, 3, None, "--+", "..Y");
        check(1, 3, None, "---", "..N");
        check(3, 3, Some(false), "++-+++", ".....Y");
    }

    #[test]
    fn what_holds_before_the_first_answer() {
        let with = |startup: bool, readiness: bool| Container {
            startup_probe: startup.then(Probe::default),
            readiness_probe: readiness.then(Probe::default),
            ..Default::default()
        };
        for (startup, readiness, was_started, was_ready, expected) in [
            (false, false, false, false, (true, true)),
            (false, true, false, false, (true, false)),
            (false, true, true, true, (true, true)),
            (true, false, false, false, (false, false)),
            (true, true, true, true, (true, true)),
            (true, true, true, false, (true, false)),
        ] {
            let verdict = initial(&with(startup, readiness), was_started, was_ready);
            assert_eq!((verdict.started, verdict.ready), expected);
        }
    }
}
