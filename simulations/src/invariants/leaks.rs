//! No leaks: soon after a server crashes nothing refers to it, and a finished run leaves nothing behind. A task or a reference cycle
//! that keeps a dead server alive holds its memory and keeps its Raft timers running.

use super::Violation;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const INVARIANT: &str = "no leaked servers";
/// Operations that were in flight when a server crashed time out within this period.
const GRACE_PERIOD: Duration = Duration::from_secs(60);

/// Every incarnation of every server in a run. Each is tracked by the reference count of a token that all its components hold.
#[derive(Clone, Default)]
pub struct Incarnations(Arc<Mutex<Vec<Incarnation>>>);

struct Incarnation {
    server: String,
    number: usize,
    /// `None` while it is running.
    ended: Option<Instant>,
    handles: Box<dyn Fn() -> usize + Send>,
}

impl Incarnations {
    /// Starts tracking a new incarnation, all of whose components hold `token`.
    pub fn begin<T: Send + Sync + 'static>(&self, server: &str, token: &Arc<T>) {
        let mut incarnations = self.lock();
        let weak = Arc::downgrade(token);
        let number = 1 + incarnations
            .iter()
            .filter(|incarnation| incarnation.server == server)
            .count();
        incarnations.push(Incarnation {
            server: server.to_owned(),
            number,
            ended: None,
            handles: Box::new(move || weak.strong_count()),
        });
    }

    /// Marks the server's current incarnation as crashed.
    pub fn end(&self, server: &str) {
        let mut incarnations = self.lock();
        let current = incarnations
            .iter_mut()
            .rfind(|incarnation| incarnation.server == server);
        if let Some(incarnation) = current {
            incarnation.ended = Some(Instant::now());
        }
    }

    /// During the run: fails if an incarnation that crashed over a minute ago is still referenced.
    pub fn check_crashed_freed(&self) -> Result<(), Violation> {
        let overdue = |incarnation: &Incarnation| {
            incarnation
                .ended
                .is_some_and(|at| at.elapsed() > GRACE_PERIOD)
        };
        self.check(overdue, "a minute after its crash")
    }

    /// After the run: fails if any incarnation is still referenced.
    pub fn check_all_freed(&self) -> Result<(), Violation> {
        self.check(|_| true, "after the run")
    }

    fn check(
        &self,
        must_be_freed: impl Fn(&Incarnation) -> bool,
        when: &str,
    ) -> Result<(), Violation> {
        for incarnation in self
            .lock()
            .iter()
            .filter(|incarnation| must_be_freed(incarnation))
        {
            let handles = (incarnation.handles)();
            if handles > 0 {
                let (server, number) = (&incarnation.server, incarnation.number);
                return Err(Violation::new(
                    INVARIANT,
                    format!(
                        "{handles} handles still refer to incarnation {number} of {server} {when}"
                    ),
                ));
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Incarnation>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reports_incarnations_that_are_still_referenced() {
        // Rows: (crashes, token kept, seconds later, leak reported during the run, leak reported after it)
        for (crashes, kept, later_s, during_run, after) in [
            (false, true, 100, false, true),
            (true, true, 10, false, true),
            (true, true, 100, true, true),
            (true, false, 100, false, false),
        ] {
            let incarnations = Incarnations::default();
            let token = Arc::new(());
            incarnations.begin("server-1", &token);
            if crashes {
                incarnations.end("server-1");
            }
            let _kept = kept.then_some(token);
            tokio::time::sleep(Duration::from_secs(later_s)).await;
            let row = (crashes, kept, later_s);
            assert_eq!(
                incarnations.check_crashed_freed().is_err(),
                during_run,
                "{row:?}"
            );
            assert_eq!(incarnations.check_all_freed().is_err(), after, "{row:?}");
        }
    }
}
