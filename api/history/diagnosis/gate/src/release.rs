//! The gate of one release. It ends early if the release is proven to be guilty, as it does if all is well.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Faults, HealthState, Key, Watched};

use crate::verdict::{Verdict, blame, verdict, watched};
use crate::watch::{Limits, Watch};

/// What the user accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowances {
    /// The connections and references that the release breaks.
    pub broken: bool,
    pub running_jobs: bool,
}

#[derive(Debug)]
pub struct Gate {
    revision: u64,
    allowances: Allowances,
    pub watch: Watch,
    guilt: Option<Guilt>,
}

/// A time in which every answer has found the release guilty, and nothing that it changed was in progress or waiting.
#[derive(Debug)]
struct Guilt {
    since: Duration,
    /// The last crash of each workload when it was first seen in that time, by resource, namespace and name.
    crashes: BTreeMap<[String; 3], String>,
}

impl Gate {
    /// `revision` is that of the release's event.
    pub fn new(revision: u64, limits: Limits, allowances: Allowances) -> Self {
        Self {
            revision,
            allowances,
            watch: Watch::new(limits),
            guilt: None,
        }
    }

    /// Takes the running Jobs out of an answer if the user accepts them, and returns them.
    pub fn leave_out(&self, faults: &mut Faults) -> Vec<Key> {
        let Some(watched) = faults
            .watched
            .as_mut()
            .filter(|_| self.allowances.running_jobs)
        else {
            return Vec::new();
        };
        let running = watched.extract_if(.., |it| is_running_job(it));
        running.map(|it| it.key).collect()
    }

    /// Takes an answer, or None for a failed request. Returns the pause before the next question, or None at the end.
    pub fn observe(&mut self, elapsed: Duration, answer: Option<&Faults>) -> Option<Duration> {
        let pause = self.watch.observe(elapsed, answer)?;
        let Some(failed) = answer.and_then(|it| self.settled_failures(it)) else {
            self.guilt = None;
            return Some(pause);
        };

        let guilt = self.guilt.get_or_insert_with(|| Guilt {
            since: elapsed,
            crashes: BTreeMap::new(),
        });
        // A container that waits in its back-off may start well next time, now that its dependencies are up.
        let mut have_crashed_again = true;
        for Watched {
            key, last_crash, ..
        } in failed
        {
            if let Some(last) = last_crash {
                let place = [key.resource, key.namespace, key.name];
                have_crashed_again &= *guilt.crashes.entry(place).or_insert(last.clone()) < last;
            }
        }

        let has_held = elapsed.saturating_sub(guilt.since) >= self.watch.quiet_period();
        (!(has_held && have_crashed_again)).then_some(pause)
    }

    pub fn verdict(&self, faults: &Faults) -> Verdict {
        let verdict = verdict(faults, self.revision);
        if verdict.is_success() && !faults.broken.is_empty() && !self.allowances.broken {
            return Verdict::Broken;
        }
        verdict
    }

    /// What has failed because of the release. None if nothing has, or if time may still cure it.
    fn settled_failures(&self, faults: &Faults) -> Option<Vec<Watched>> {
        let mut failed = Vec::new();
        for object in watched(faults)
            .into_iter()
            .filter(|it| it.state.is_unwell())
        {
            let is_guilty = blame(faults, &object, self.revision) == Some(self.revision);
            let is_in_progress = object.state == HealthState::InProgress;
            if (object.changed && is_in_progress) || (object.waits && (object.changed || is_guilty))
            {
                return None;
            }
            if is_guilty && !is_in_progress {
                failed.push(object);
            }
        }
        (!failed.is_empty()).then_some(failed)
    }
}

pub fn is_running_job(object: &Watched) -> bool {
    object.key.resource == "batch/jobs" && object.state == HealthState::InProgress
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const OURS: u64 = 10;

    fn answer(watched: Value, cause: u64) -> Value {
        let group = json!({"diagnosis": {"causes": [{"change": {"revision": cause}}]}});
        json!({"watched": watched, "groups": [group]})
    }

    fn failed(mut more: Value) -> Value {
        more["state"] = json!("failed");
        more["changed"] = json!(true);
        more
    }

    fn beside_rollout(object: &Value, is_rolling_out: bool) -> Value {
        let state = if is_rolling_out {
            "inProgress"
        } else {
            "asAsked"
        };
        answer(
            json!([object, {"key": {"name": "db"}, "state": state, "changed": true}]),
            OURS,
        )
    }

    fn crashed_at(second: u64) -> Value {
        failed(json!({"lastCrash": format!("{second:04}")}))
    }

    /// The verdict and the second at which a wait of 300 s ends, with a quiet period of 60 s.
    fn end(allowances: Allowances, answer_at: impl Fn(u64) -> Value) -> (Verdict, u64) {
        let limits = Limits {
            wait: Duration::from_secs(300),
            quiet: None,
            undoes: true,
        };
        let mut gate = Gate::new(OURS, limits, allowances);
        let mut elapsed = Duration::ZERO;
        loop {
            let mut faults = serde_json::from_value(answer_at(elapsed.as_secs())).unwrap();
            gate.leave_out(&mut faults);
            match gate.observe(elapsed, Some(&faults)) {
                Some(pause) => elapsed += pause,
                None => return (gate.verdict(&faults), elapsed.as_secs()),
            }
        }
    }

    #[test]
    fn only_a_settled_failure_of_the_release_ends_the_wait() {
        use Verdict::{Guilty, OtherCause, Passed};
        type Row = (&'static str, fn(u64) -> Value, Verdict, u64);
        let rows: [Row; 8] = [
            (
                "at once",
                |_| answer(json!([failed(json!({}))]), OURS),
                Guilty,
                60,
            ),
            (
                "after a rollout",
                |s| beside_rollout(&failed(json!({})), s < 100),
                Guilty,
                160,
            ),
            (
                "a wait",
                |_| {
                    answer(
                        json!([failed(json!({"waits": true})), failed(json!({}))]),
                        OURS,
                    )
                },
                Guilty,
                300,
            ),
            (
                "another cause",
                |_| answer(json!([failed(json!({}))]), 12),
                OtherCause,
                300,
            ),
            (
                "a crash loop",
                |s| answer(json!([crashed_at(s / 80)]), OURS),
                Guilty,
                80,
            ),
            (
                "one crash",
                |_| answer(json!([crashed_at(0), failed(json!({}))]), OURS),
                Guilty,
                300,
            ),
            (
                "crashes while the database starts",
                |s| match s {
                    ..200 => beside_rollout(&crashed_at(s.min(90)), s < 100),
                    _ => answer(json!([]), OURS),
                },
                Passed,
                260,
            ),
            (
                "a failure that passes",
                |s| {
                    answer(
                        if s < 50 {
                            json!([failed(json!({}))])
                        } else {
                            json!([])
                        },
                        OURS,
                    )
                },
                Passed,
                110,
            ),
        ];
        for (name, answer_at, verdict, second) in rows {
            assert_eq!(
                end(Allowances::default(), answer_at),
                (verdict, second),
                "{name}"
            );
        }
    }

    #[test]
    fn a_cut_and_a_running_job_pass_only_with_their_flags() {
        let cut = json!({"watched": [{"state": "atRisk"}], "broken": [{}]});
        let job = |state: &str| json!({"watched": [{"key": {"resource": "batch/jobs"}, "state": state, "changed": true}]});
        let both = Allowances {
            broken: true,
            running_jobs: true,
        };

        let rows = [
            (&cut, Allowances::default(), (Verdict::Broken, 60)),
            (&cut, both, (Verdict::Passed, 60)),
            (
                &job("inProgress"),
                Allowances::default(),
                (Verdict::Unexplained, 300),
            ),
            (&job("inProgress"), both, (Verdict::Passed, 60)),
            (&job("failed"), both, (Verdict::Unexplained, 300)),
        ];
        for (answer, allowances, expected) in rows {
            assert_eq!(end(allowances, |_| answer.clone()), expected, "{answer}");
        }
    }
}
