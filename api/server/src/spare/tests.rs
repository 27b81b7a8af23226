//! When threads rest, as tables, and what that does to a real runtime.

use super::*;
use crate::core::UnderWay;
use std::collections::HashSet;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread::ThreadId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};

/// How long what takes a moment may take on a machine that is busy otherwise.
const DEADLINE: Duration = Duration::from_secs(60);

/// Which threads have served a call.
type Served = Arc<Mutex<HashSet<ThreadId>>>;

/// A runtime of many threads, of which those may rest that are not needed, and one service over the network.
struct Scene {
    runtime: Runtime,
    rest: Arc<Rest>,
    /// Those that compute, and small ones.
    calls: UnderWay,
    small: UnderWay,
    client: std::net::TcpStream,
    served: Served,
}

impl Scene {
    fn new() -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(4)
            .enable_all()
            .build()
            .unwrap();
        let served = Served::default();
        let address = runtime.block_on(serve(served.clone()));
        let client = std::net::TcpStream::connect(address).unwrap();
        client.set_nodelay(true).unwrap();
        Self {
            runtime,
            rest: Arc::default(),
            calls: UnderWay::default(),
            small: UnderWay::default(),
            client,
            served,
        }
    }

    /// All but one rest from here on, as long as this says. Which time it is.
    fn let_rest(&self, enough: Enough) -> u64 {
        let (rest, calls) = (self.rest.clone(), self.calls.clone());
        let small = self.small.clone();
        let load = move || Load {
            calls: calls.count() + small.count(),
            computing: calls.count(),
        };
        let before = self.rest.lock().times;
        self.runtime.spawn(async move {
            let mut threads = Threads::of(&Handle::current(), rest.standby.clone());
            rest.others(&mut threads, &load, enough);
        });
        while self.rest.lock().times == before {
            std::thread::yield_now();
        }
        before + 1
    }

    /// One call, and how long it took.
    fn call(&mut self) -> Duration {
        let since = Instant::now();
        self.client.write_all(b"?").unwrap();
        self.client.read_exact(&mut [0]).unwrap();
        since.elapsed()
    }

    fn calls_for(&mut self, time: Duration) {
        let since = Instant::now();
        while since.elapsed() < time {
            self.call();
        }
    }

    fn rests(&self) -> bool {
        self.rest.lock().resting
    }
}

/// Answers each byte with it.
async fn serve(served: Served) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0))
        .await
        .unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.set_nodelay(true).unwrap();
        while let Ok(byte) = stream.read_u8().await {
            served.lock().unwrap().insert(std::thread::current().id());
            stream.write_u8(byte).await.unwrap();
        }
    });
    address
}

#[test]
fn they_begin_where_one_was_enough_for_a_while() {
    // How often the threads slept, how busy they were, calls under way, those of them that compute; whether one thread is enough.
    for (wakes, busy, calls, computing, alone) in [
        (WAKES_MIN, 0.1, 1, 1, true),
        (100, BUSY_FIRST_MAX, 0, 0, true),
        (100, 0.1, 500, 0, true),
        // There is nothing to save.
        (WAKES_MIN - 1, 0.1, 1, 1, false),
        (100, BUSY_FIRST_MAX + 0.1, 1, 0, false),
        (100, 0.1, 2, 1, false),
        (100, 0.1, 2, 2, false),
    ] {
        let seen = Seen {
            threads: 4,
            wakes,
            wakes_before: wakes,
            busy,
        };
        let load = Load { calls, computing };
        let mut row = Alone::default();
        let lasts: Vec<_> = (1..=2 * LOOKS).filter(|_| row.lasts(&seen, load)).collect();
        let times = if alone { 2 } else { 0 };
        assert_eq!(lasts.len(), times, "{seen:?}, {load:?}");
    }
    // One look between is enough to begin anew.
    let (quiet, much) = ((10, 0.1), (10, 0.9));
    let seen = |(wakes, busy)| Seen {
        threads: 1,
        wakes,
        wakes_before: wakes,
        busy,
    };
    let mut row = Alone::default();
    for look in 1..20 * LOOKS {
        let seen = seen(if look % LOOKS == 0 { much } else { quiet });
        assert!(!row.lasts(&seen, Load::default()), "look {look}");
    }
}

#[test]
fn nobody_rests_while_watches_wait_for_their_turn() {
    // Calls that only wait for the log, watches; whether one thread is enough.
    for (calls, due, fits) in [(0, 0, true), (64, 0, true), (1, 1, false), (0, 500, false)] {
        let load = Load {
            calls,
            computing: 0,
        };
        let load = load.with_watches(due);
        assert_eq!(load.fits_one_thread(), fits, "{load:?}");
    }
}

#[test]
fn they_rest_as_long_as_one_is_enough() {
    // Threads that slept, how often, how often the look before, how busy, the latest look; whether one is enough.
    for (threads, wakes, wakes_before, busy, look, enough) in [
        (1, 2, 0, 0.1, 1, true),
        (0, 0, 2, 0.1, 1, true),
        (1, 900, 900, BUSY_MAX, 1_000, true),
        (1, 900, 900, BUSY_MAX + 0.1, 1, false),
        // It comes to no end, or nobody listens to the network.
        (1, 1, 0, 0.1, 1, false),
        (0, 0, 1, 0.1, 1, false),
        // Another may take its place only at the beginning.
        (2, 90, 90, 0.1, LOOKS_ALONE, true),
        (2, 90, 90, 0.1, LOOKS_ALONE + 1, false),
    ] {
        let seen = Seen {
            threads,
            wakes,
            wakes_before,
            busy,
        };
        assert_eq!(is_enough(&seen, look), enough, "{seen:?}, look {look}");
    }
}

#[test]
fn one_thread_serves_while_the_others_rest() {
    let mut scene = Scene::new();
    let since = Instant::now();
    loop {
        scene.let_rest(|seen, look| look <= LOOKS_ALONE || seen.threads <= 1);
        scene.calls_for(LOOK * (LOOKS_ALONE + 2));
        scene.served.lock().unwrap().clear();
        scene.calls_for(LOOK * 20);
        // Unless another has taken the place of one that rests.
        if scene.rests() {
            break;
        }
        assert!(since.elapsed() < DEADLINE, "they never rest for long");
    }
    assert_eq!(scene.served.lock().unwrap().len(), 1);
    scene.rest.over(scene.rest.lock());
}

#[test]
fn the_others_are_back_where_one_comes_to_no_end() {
    /// After three looks. A follower without its leader waits for more than twice as long before it stands for election.
    const SOON: Duration = Duration::from_millis(200);
    let mut scene = Scene::new();
    let since = Instant::now();
    loop {
        scene.let_rest(is_enough);
        let (begun, begins) = mpsc::channel();
        scene.runtime.spawn(async move {
            begun.send(()).unwrap();
            std::thread::sleep(SOON * 4);
        });
        begins.recv().unwrap();
        let rested = scene.rests();
        let took = scene.call();
        // Unless the machine was busy with other things.
        if rested && took < SOON {
            break;
        }
        assert!(since.elapsed() < DEADLINE, "a call took {took:?}");
    }
}

/// Tokio keeps who yields beside the thread that he yielded on.
#[test]
fn what_has_yielded_goes_on() {
    const TASKS: usize = 16;
    let mut scene = Scene::new();
    let turns = Arc::new([(); TASKS].map(|()| AtomicUsize::new(0)));
    for task in 0..TASKS {
        let turns = turns.clone();
        scene.runtime.spawn(async move {
            loop {
                tokio::task::yield_now().await;
                turns[task].fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
    }
    let counts = || turns.each_ref().map(|turns| turns.load(Ordering::Relaxed));
    for _ in 0..50 {
        // For ever, if nothing else is said.
        scene.let_rest(|_, _| true);
        let (before, since) = (counts(), Instant::now());
        let goes_on = |(now, before): (&usize, usize)| *now > before + 1;
        while !counts().iter().zip(before).all(goes_on) {
            assert!(since.elapsed() < DEADLINE, "one does not");
            scene.call();
        }
        let calls = (scene.calls.begin(), scene.calls.begin());
        while scene.rests() {
            std::thread::sleep(LOOK);
        }
        drop(calls);
    }
}

#[test]
fn the_others_are_back_where_a_second_call_is_under_way() {
    let mut scene = Scene::new();
    let _one = scene.calls.begin();
    scene.let_rest(|_, _| true);
    scene.calls_for(LOOK * 5);
    assert!(scene.rests());
    let _another = scene.calls.begin();
    let since = Instant::now();
    while scene.rests() {
        assert!(since.elapsed() < DEADLINE, "they rest still");
        scene.call();
    }
}

#[test]
fn one_stands_by_for_a_lone_call_and_rests_through_many_small_ones() {
    let scene = Scene::new();
    let until = |what: &str, holds: &dyn Fn() -> bool| {
        let since = Instant::now();
        while !holds() {
            assert!(since.elapsed() < DEADLINE, "{what}");
            std::thread::sleep(LOOK);
        }
    };
    let stands_by = || scene.rest.standby.is_there();
    assert!(!stands_by());
    let _one = scene.small.begin();
    scene.let_rest(|_, _| true);
    until("nobody stands by", &stands_by);
    let another = scene.small.begin();
    until("one stands by for two calls", &|| !stands_by());
    assert!(scene.rests());
    drop(another);
    until("nobody stands by again", &stands_by);
    let _computing = scene.calls.begin();
    until("they rest beside one that computes", &|| !scene.rests());
    assert!(!stands_by());
}

#[test]
fn all_work_where_there_is_much_to_do() {
    let scene = Scene::new();
    scene.let_rest(is_enough);
    let threads = Served::default();
    for _ in 0..4 {
        let threads = threads.clone();
        scene.runtime.spawn(async move {
            loop {
                let since = Instant::now();
                threads.lock().unwrap().insert(std::thread::current().id());
                while since.elapsed() < Duration::from_millis(1) {
                    std::hint::spin_loop();
                }
                tokio::task::yield_now().await;
            }
        });
    }
    let since = Instant::now();
    while threads.lock().unwrap().len() < 4 {
        assert!(since.elapsed() < DEADLINE, "some rest still");
        std::thread::sleep(LOOK);
    }
}

#[test]
fn a_runtime_ends_though_its_threads_rest() {
    let scene = Scene::new();
    let spare = {
        let _runtime = scene.runtime.enter();
        Spare::start(Load::default, Standby::default())
    };
    let resting = Scene {
        rest: spare.rest.clone(),
        ..scene
    };
    resting.let_rest(|_, _| true);
    let (ended, ends) = mpsc::channel();
    std::thread::spawn(move || {
        drop(spare);
        drop(resting.runtime);
        ended.send(()).unwrap();
    });
    ends.recv_timeout(DEADLINE).unwrap();
}

#[tokio::test]
async fn a_single_thread_never_rests() {
    let spare = Spare::start(Load::default, Standby::default());
    assert!(spare.watching.is_none());
}
