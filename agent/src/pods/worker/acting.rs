//! Carries out a plan's actions while the worker goes on listening: probe results reach the status during a long step, and a
//! deletion, a failure or the deadline interrupts it.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::actions::{ActionRunner, Outcome};
use super::{Worker, sleep_until};
use crate::pods::plan::{Action, Gate, TargetState};

impl Worker {
    pub(super) async fn act(&mut self, actions: Vec<Action>) -> Outcome {
        // A container that is being started is not observed, because it does not count as running before its postStart hook ends.
        let only_stops = actions
            .iter()
            .all(|action| matches!(action, Action::StopContainers(_)));
        let operation = if self.has_sandbox() { "sync" } else { "create" };
        let begin = tokio::time::Instant::now();
        let interrupt = CancellationToken::new();
        let runner = ActionRunner {
            context: self.context.clone(),
            pod: self.desired.pod.clone(),
            dirs: self.dirs.clone(),
            ips: self.ips(),
            tokens: self.tokens.subscribe(),
            had_sandbox: self.has_sandbox(),
            containers: self.observed.containers.clone(),
            memory: self.memory.clone(),
            interrupt: interrupt.clone(),
            silent: self.desired.silent,
        };
        let mut running = Box::pin(runner.run(actions));
        let (outcome, mut memory) = loop {
            let deadline = self
                .deadline(&self.handle.pod())
                .filter(|_| !interrupt.is_cancelled());
            tokio::select! {
                biased;
                done = &mut running => break done,
                () = sleep_until(deadline, self.context.now()) => interrupt.cancel(),
                Some(finding) = self.found.recv() => {
                    self.learn(finding);
                    self.report_meanwhile();
                }
                () = self.handle.notify.notified() => {
                    if self.cuts_short() {
                        interrupt.cancel();
                    } else if only_stops && !self.should_run() && self.observe().await.is_ok() {
                        self.report_meanwhile();
                    }
                }
            }
        };
        memory.verdicts = std::mem::take(&mut self.memory.verdicts);
        self.memory = memory;
        // A stop takes as long as the pod's grace period allows.
        if !only_stops && self.should_run() {
            self.context
                .instruments
                .lock()
                .worker_durations
                .entry(operation)
                .or_default()
                .observe(begin.elapsed().as_secs_f64());
        }
        if outcome == Outcome::Gone {
            self.say_gone();
        }
        outcome
    }

    /// Reports with the newest version of the fields that others write.
    fn report_meanwhile(&mut self) {
        let (newest, muted) = {
            let desired = self.handle.lock();
            (
                desired.pod.clone(),
                desired.silent || desired.removed.is_some(),
            )
        };
        if newest.raw_status != self.desired.pod.raw_status {
            Arc::make_mut(&mut self.desired.pod).raw_status = newest.raw_status.clone();
        }
        if !muted {
            self.report(self.context.now());
        }
    }

    /// Whether the newest desired state leaves no time for the running actions.
    fn cuts_short(&self) -> bool {
        let desired = self.handle.lock();
        let fails = desired.failure.is_some() || desired.eviction.is_some();
        let deleted = match (self.target_state, desired.stop_grace_s()) {
            (_, None) => false,
            (TargetState::Run, Some(_)) => true,
            (TargetState::Stop { grace_s, .. }, Some(newest)) => newest < grace_s,
        };
        let is_held = desired.gate != self.memory.gate
            && self.should_run()
            && !self.has_sandbox()
            && matches!(desired.gate, Gate::Held(_));
        deleted
            || is_held
            || (fails && self.should_run())
            || desired.max_grace_s() != self.memory.max_grace_s
    }
}
