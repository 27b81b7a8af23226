//! While one of the runtime's threads is enough, the others rest.
//!
//! Tokio wakes another thread when one begins to work, for there may be more to do. Where a single call is under way there is not: at each
//! step of a lone write, on each server, a thread was woken that found nothing and slept again. Together that was a tenth of the write's
//! CPU. So the others are kept at waiting for something else, from which tokio doesn't wake them. The same goes for many calls that
//! only wait for the log. The others are back when a call is found under way that would have to wait for one that computes, or the thread
//! that is left has little time left, and that is looked for every [`LOOK`]. So who looks stands by for the log too ([`Standby`]).

use raft::Standby;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor, RuntimeMetrics};
use tokio::task::AbortHandle;

#[cfg(test)]
mod tests;

const LOOK: Duration = Duration::from_millis(10);
/// How often it is looked where the threads hardly wake, so that there is nothing to save.
const IDLE_LOOK: Duration = Duration::from_millis(200);
/// So many wakes of the threads between two looks are more than hardly any: a hundred a second are openraft's and other clocks'.
const WAKES_MIN: u64 = 4;
/// In so many looks in a row one thread is enough, for one look may fall between the calls of many clients.
const LOOKS: u32 = 5;
/// Looks until all others rest that will.
const LOOKS_ALONE: u32 = 3;
/// Where there are more threads than this, some other thread takes the place of one that rests each time, and nothing is gained.
const THREADS_MAX: usize = 8;
/// Of its time one thread may need so much when the others begin to rest, and while they do: a few watches don't count as calls.
const BUSY_FIRST_MAX: f64 = 0.6;
const BUSY_MAX: f64 = 0.8;
/// How busy the threads are is of about so many looks: an entry answers all its callers at once, which fills one.
const BUSY_LOOKS: f64 = 8.0;

/// What is under way at a look.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub calls: u64,
    /// Those of them that do more than wait for the log.
    pub computing: u64,
}

impl Load {
    /// With the watches that wait for their turn. No call is under way for them, yet each computes, and a write would wait behind it.
    pub fn with_watches(self, due: u64) -> Self {
        Self {
            calls: self.calls + due,
            computing: self.computing + due,
        }
    }

    fn is_lone(self) -> bool {
        self.calls <= 1
    }

    /// Whether on one thread nobody waits behind a call that computes.
    fn fits_one_thread(self) -> bool {
        self.is_lone() || self.computing == 0
    }
}

/// Lets threads rest until it is dropped. It must be before the runtime is, which waits for all its threads.
pub(crate) struct Spare {
    rest: Arc<Rest>,
    watching: Option<AbortHandle>,
}

impl Spare {
    /// Of this runtime.
    pub fn start(load: impl Fn() -> Load + Send + 'static, standby: Standby) -> Self {
        let rest = Arc::new(Rest {
            standby,
            ..Rest::default()
        });
        let runtime = Handle::current();
        let some_can_rest = runtime.runtime_flavor() == RuntimeFlavor::MultiThread
            && (2..=THREADS_MAX).contains(&runtime.metrics().num_workers());
        let watching =
            some_can_rest.then(|| tokio::spawn(watch(rest.clone(), load)).abort_handle());
        Self { rest, watching }
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        if let Some(watching) = &self.watching {
            watching.abort();
        }
        let mut state = self.rest.lock();
        state.ended = true;
        self.rest.over(state);
    }
}

/// Where threads wait.
#[derive(Default)]
struct Rest {
    state: Mutex<State>,
    changed: Condvar,
    standby: Standby,
}

#[derive(Default)]
struct State {
    resting: bool,
    /// How often threads have begun to rest.
    times: u64,
    ended: bool,
}

impl Rest {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Which time it is that threads rest. None: they never will again.
    fn begin(&self) -> Option<u64> {
        let mut state = self.lock();
        if state.ended {
            return None;
        }
        state.resting = true;
        state.times += 1;
        Some(state.times)
    }

    fn over(&self, mut state: MutexGuard<'_, State>) {
        state.resting = false;
        self.standby.set(false);
        drop(state);
        self.changed.notify_all();
    }

    /// Takes the caller's thread away from the runtime as long as one looks. One that comes when that is over doesn't join the next time.
    fn with_others(&self, time: u64) {
        leave_nothing();
        let resting = |state: &mut State| state.resting && state.times == time;
        drop(self.changed.wait_while(self.lock(), resting));
    }

    /// The same, until one thread is not enough any more.
    fn look(&self, threads: &mut Threads, load: &impl Fn() -> Load, enough: Enough) {
        let mut state = self.lock();
        threads.seen();
        let (mut looks, mut lone) = (0_u32, 0);
        while state.resting {
            let load = load();
            if !load.fits_one_thread() {
                break;
            }
            lone = if load.is_lone() {
                LOOKS.min(lone + 1)
            } else {
                0
            };
            self.standby.set(lone >= LOOKS);
            let waited = self.changed.wait_timeout(state, LOOK);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            looks = looks.saturating_add(1);
            if !enough(&threads.seen(), looks) {
                break;
            }
        }
    }

    /// Lets all threads but one rest, the caller's too, until that one is not enough. False: they never will again.
    fn others(
        self: &Arc<Self>,
        threads: &mut Threads,
        load: &impl Fn() -> Load,
        enough: Enough,
    ) -> bool {
        let Some(time) = self.begin() else {
            return false;
        };
        let resting = Resting(self);
        for _ in 2..threads.metrics.num_workers() {
            let rest = self.clone();
            tokio::spawn(async move { rest.with_others(time) });
        }
        leave_nothing();
        // This thread may be the one that listens to the network. So the one that is left is woken, and listens when it has nothing to do:
        // for the first of two tasks nobody is, for it would be this thread's own next one.
        tokio::spawn(async {});
        tokio::spawn(async {});
        self.look(threads, load, enough);
        drop(resting);
        threads.seen();
        true
    }
}

/// Whether the thread that is left is enough still, by what was seen at the latest look, and which that is.
type Enough = fn(&Seen, u32) -> bool;

fn is_enough(seen: &Seen, look: u32) -> bool {
    // One that has slept and woken has come to an end with all that there was. That it sleeps only may be because nobody listens to the
    // network, which the thread did that rests now. Soon no other may go on in the place of one that rests.
    seen.wakes + seen.wakes_before >= 2
        && seen.busy <= BUSY_MAX
        && (look <= LOOKS_ALONE || seen.threads <= 1)
}

/// Looks in a row at which one thread would have been enough.
#[derive(Default)]
struct Alone(u32);

impl Alone {
    /// Whether the others begin to rest.
    fn lasts(&mut self, seen: &Seen, load: Load) -> bool {
        let alone =
            seen.wakes >= WAKES_MIN && seen.busy <= BUSY_FIRST_MAX && load.fits_one_thread();
        self.0 = if alone { self.0 + 1 } else { 0 };
        let lasts = self.0 == LOOKS;
        if lasts {
            self.0 = 0;
        }
        lasts
    }
}

/// While it lives others may rest. They are back too where who watches for them ends in a panic.
struct Resting<'a>(&'a Rest);

impl Drop for Resting<'_> {
    fn drop(&mut self) {
        self.0.over(self.0.lock());
    }
}

/// Before a thread leaves its tasks alone: who has yielded is kept by tokio beside the thread, where no other sees him, and so is who has
/// used up his budget. Only a thread that sleeps or is about to block lets them go. Another may take this one's place meanwhile, and then
/// nothing is gained by its rest.
fn leave_nothing() {
    tokio::task::block_in_place(|| ());
}

/// What the threads have done between two looks.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    /// How many have slept.
    threads: usize,
    /// How often they have slept.
    wakes: u64,
    /// And up to the look before.
    wakes_before: u64,
    /// How many of them did something, on average over the last [`BUSY_LOOKS`].
    busy: f64,
}

struct Threads {
    metrics: RuntimeMetrics,
    standby: Standby,
    last: Seen,
    at: Instant,
    /// How often each has slept so far.
    wakes: Vec<u64>,
    busy: Duration,
    /// Of that, for the log's disk.
    waited: Duration,
}

impl Threads {
    fn of(runtime: &Handle, standby: Standby) -> Self {
        let metrics = runtime.metrics();
        let mut threads = Self {
            wakes: vec![0; metrics.num_workers()],
            metrics,
            standby,
            last: Seen::default(),
            at: Instant::now(),
            busy: Duration::ZERO,
            waited: Duration::ZERO,
        };
        threads.seen();
        threads.last = Seen::default();
        threads
    }

    /// Since it was last called.
    fn seen(&mut self) -> Seen {
        let (mut threads, mut wakes, mut busy) = (0, 0, Duration::ZERO);
        for (thread, before) in self.wakes.iter_mut().enumerate() {
            let now = self.metrics.worker_park_count(thread);
            threads += usize::from(now > *before);
            wakes += now - *before;
            *before = now;
            busy += self.metrics.worker_total_busy_duration(thread);
        }
        let since = std::mem::replace(&mut self.at, Instant::now()).elapsed();
        let waited = self.standby.waited();
        let busy = busy.saturating_sub(std::mem::replace(&mut self.busy, busy));
        let busy = busy.saturating_sub(waited - std::mem::replace(&mut self.waited, waited));
        // Each look counts by its length: tokio tells of a stretch of work when it is over, which may be just before a short one.
        let span = LOOK.mul_f64(BUSY_LOOKS).max(since).as_secs_f64();
        let kept = 1.0 - since.as_secs_f64() / span;
        self.last = Seen {
            threads,
            wakes,
            wakes_before: self.last.wakes,
            busy: self.last.busy * kept + busy.as_secs_f64() / span,
        };
        self.last
    }
}

async fn watch(rest: Arc<Rest>, load: impl Fn() -> Load) {
    let mut threads = Threads::of(&Handle::current(), rest.standby.clone());
    let mut alone = Alone::default();
    let mut look = IDLE_LOOK;
    loop {
        tokio::time::sleep(look).await;
        let seen = threads.seen();
        look = if seen.wakes >= WAKES_MIN {
            LOOK
        } else {
            IDLE_LOOK
        };
        if alone.lasts(&seen, load()) && !rest.others(&mut threads, &load, is_enough) {
            return;
        }
    }
}
