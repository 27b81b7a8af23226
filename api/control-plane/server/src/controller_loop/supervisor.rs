//! Restarts the controllers after a hang or a panic, and publishes their health. The API goes on meanwhile, so the cause can be mended.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use eventstore::{Beginning, Key, Object, State, View};
use futures::FutureExt;
use reconcilers::{World, all_indexes};
use replica::controllers::{Fault, FaultKind};
use tokio::time::{Instant, sleep};

use super::{ControllerLoop, LeaderError};

/// Each may use a core for ever.
const MAX_HUNG_THREADS: usize = 3;
/// The pause before a restart is at least this long, and this many times what finding the cause has taken.
const RESTART_DELAY: Duration = Duration::from_secs(5);
const RESTART_FACTOR: u32 = 10;

pub(super) fn world_of(view: &View) -> World {
    tasks::inject::panic_in(view.objects().map(|object| &object.key));
    World::from_view(view, &all_indexes())
}

/// The first object that cannot be folded even alone.
fn culprit(view: &View) -> Option<Key> {
    let View {
        cluster,
        level,
        revision,
        digest,
        position,
        clock,
        ..
    } = *view;
    let panics = |object: &Object| {
        let mut alone = State::begin(Beginning {
            cluster,
            level,
            revision,
            digest,
            position,
            clock,
        });
        alone.insert_base_object(object.clone());
        catch_unwind(AssertUnwindSafe(|| world_of(alone.view()))).is_err()
    };
    view.objects()
        .find(|object| panics(object))
        .map(|object| object.key.clone())
}

impl ControllerLoop {
    /// Returns only if the log cannot be read, or no thread can be started.
    pub(super) async fn supervise(mut self) -> Result<(), LeaderError> {
        let replica = self.shared.registry.replica().clone();
        if replica
            .controllers()
            .fault()
            .is_some_and(|it| it.kind == FaultKind::Disabled)
        {
            self.borrowers.close();
            return std::future::pending().await;
        }
        loop {
            let ended = AssertUnwindSafe(self.run()).catch_unwind().await;
            self.end_term();
            self.configured_term = None;
            let old = std::mem::replace(
                &mut self.shared.thread.worker,
                replica.seams().runtime.worker("rounds")?,
            );
            match ended {
                Ok(Err(LeaderError::Hung(hang))) => {
                    tracing::error!(decision = ?hang.decision, "a controller hangs; continuing in a new thread");
                    // Dropping it would wait for the thread.
                    std::mem::forget(old);
                    if let Some((reconciler, key)) = &hang.decision {
                        self.deaths.note_hang(&self.world, reconciler, key);
                    }
                    // The record comes first, so that the next leader does not hang too.
                    while !self.deaths.record(&replica).await {}
                    self.hangs.push(hang);
                    while !self.publish_health() {
                        sleep(RESTART_DELAY).await;
                    }
                }
                Err(_) | Ok(Err(LeaderError::Worker(_))) => {
                    let (began, view) = (Instant::now(), replica.view());
                    let object = seams::blocking(|| culprit(&view));
                    tracing::error!(
                        object = object.as_ref().map(Key::to_string),
                        "the controllers have stopped after a panic; the API still serves"
                    );
                    replica.controllers().set(Some(Fault {
                        kind: FaultKind::Panicked,
                        object,
                    }));
                    sleep(RESTART_DELAY.max(began.elapsed() * RESTART_FACTOR)).await;
                }
                Ok(ended) => return ended,
            }
        }
    }

    /// Returns whether the controllers may run.
    pub(super) fn publish_health(&mut self) -> bool {
        self.hangs.retain(|hang| hang.job.strong_count() > 0);
        let may_run = self.hangs.len() < MAX_HUNG_THREADS;
        let kind = if may_run {
            FaultKind::Hung
        } else {
            FaultKind::Exhausted
        };
        let fault = self.hangs.last().map(|hang| Fault {
            kind,
            object: hang.decision.clone().map(|(_, key)| key),
        });
        self.shared.registry.replica().controllers().set(fault);
        may_run
    }
}
