//! Whether a connection has requests in flight, and for how long it has had none.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

#[derive(Clone)]
pub(super) struct Activity(Arc<Mutex<State>>);

#[derive(Clone, Copy)]
struct State {
    in_flight: usize,
    has_had_request: bool,
    /// When the last request ended, or the connection began.
    idle_since: Instant,
}

/// A request that is in flight until this is dropped.
pub(super) struct InFlight(Activity);

impl Activity {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(State {
            in_flight: 0,
            has_had_request: false,
            idle_since: Instant::now(),
        })))
    }

    pub fn begin(&self) -> InFlight {
        let mut state = self.lock();
        state.in_flight += 1;
        state.has_had_request = true;
        InFlight(self.clone())
    }

    /// Waits for `timeout`, and tells whether any request has come.
    pub async fn has_request_within(&self, timeout: Duration) -> bool {
        sleep(timeout).await;
        self.lock().has_had_request
    }

    /// Resolves once no request has been in flight for `timeout`. Requests do not wake it, so they pay for no timer.
    pub async fn idle_for(&self, timeout: Duration) {
        loop {
            let state = *self.lock();
            if state.in_flight > 0 {
                sleep(timeout).await;
            } else if state.idle_since.elapsed() < timeout {
                sleep_until(state.idle_since + timeout).await;
            } else {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.in_flight -= 1;
        if state.in_flight == 0 {
            state.idle_since = Instant::now();
        }
    }
}
