//! A shutdown against a mock of logind.

use std::fs;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tokio::time::Instant;
use zbus::{Fd, Message, Variant};

use super::logind::LOGIND;
use super::*;
use crate::dbus::mock::{MockBus, reply};

struct FakeLogind {
    drop_in: PathBuf,
    delay_s: u64,
    is_preparing: bool,
    /// How often `is_preparing` was read.
    checks: usize,
    /// The other end of the agent's descriptor.
    lock: Option<UnixStream>,
}

impl FakeLogind {
    fn answer(&mut self, method: &str, call: &Message) -> Message {
        let body = call.body();
        match method {
            "org.freedesktop.DBus.Properties.Get" => match body.deserialize().unwrap() {
                ("org.freedesktop.login1.Manager", "PreparingForShutdown") => {
                    self.checks += 1;
                    reply(call, &Variant::from(self.is_preparing))
                }
                ("org.freedesktop.login1.Manager", "InhibitDelayMaxUSec") => {
                    reply(call, &Variant::from(self.delay_s * 1_000_000))
                }
                other => panic!("unexpected property {other:?}"),
            },
            "org.freedesktop.login1.Manager.Inhibit" => {
                let (what, _, _, mode): (&str, &str, &str, &str) = body.deserialize().unwrap();
                assert_eq!((what, mode), ("shutdown", "delay"));
                let (own, given) = UnixStream::pair().unwrap();
                own.set_nonblocking(true).unwrap();
                self.lock = Some(own);
                reply(call, &Fd::from(&given))
            }
            "org.freedesktop.systemd1.Manager.KillUnit" => {
                let arguments: (&str, &str, i32) = body.deserialize().unwrap();
                assert_eq!(arguments, ("systemd-logind.service", "main", 1));
                let text = fs::read_to_string(&self.drop_in).unwrap();
                let seconds = text.strip_prefix("[Login]\nInhibitDelayMaxSec=").unwrap();
                self.delay_s = seconds.trim().parse().unwrap();
                reply(call, &())
            }
            _ => panic!("unexpected call of {method}"),
        }
    }

    fn is_locked(&self) -> bool {
        self.lock
            .as_ref()
            .is_some_and(|mut lock| lock.read(&mut [0]).is_err())
    }
}

type Log = Arc<Mutex<Vec<String>>>;

struct FakePod {
    priority: i64,
    /// How long it takes to stop.
    takes: Duration,
    terminated: Mutex<Option<Instant>>,
    log: Log,
}

impl RunningPod for FakePod {
    fn priority(&self) -> i64 {
        self.priority
    }

    fn terminate(&self, grace_s: u32) {
        *self.terminated.lock().unwrap() = Some(Instant::now());
        let line = format!("priority {} gets {grace_s} s", self.priority);
        self.log.lock().unwrap().push(line);
    }

    fn has_stopped(&self) -> bool {
        let terminated = *self.terminated.lock().unwrap();
        terminated.is_some_and(|since| since.elapsed() >= self.takes)
    }
}

fn pod(priority: i64, takes_s: u64, log: &Log) -> Box<dyn RunningPod> {
    Box::new(FakePod {
        priority,
        takes: Duration::from_secs(takes_s),
        terminated: Mutex::default(),
        log: log.clone(),
    })
}

struct FakeNode {
    logind: Arc<Mutex<FakeLogind>>,
    log: Log,
}

#[async_trait]
impl Node for FakeNode {
    async fn begin_shutdown(&self) -> Vec<Box<dyn RunningPod>> {
        let line = format!("begin, locked: {}", self.logind.lock().unwrap().is_locked());
        self.log.lock().unwrap().push(line);
        vec![pod(CRITICAL_PRIORITY, 0, &self.log), pod(0, 0, &self.log)]
    }

    async fn cancel_shutdown(&self) {
        self.log.lock().unwrap().push("cancel".to_owned());
    }
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.expect(what);
}

#[tokio::test]
async fn the_lock_is_held_until_the_pods_have_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let drop_in_dir = dir.path().join("conf.d");
    let fake = Arc::new(Mutex::new(FakeLogind {
        drop_in: drop_in_dir.join("zz-reckon.conf"),
        delay_s: 5,
        is_preparing: false,
        checks: 0,
        lock: None,
    }));
    let served = fake.clone();
    let mock = MockBus::start(move |method, call| served.lock().unwrap().answer(method, call));
    let announce = |is_preparing: bool| {
        fake.lock().unwrap().is_preparing = is_preparing;
        mock.signal(LOGIND, "PrepareForShutdown")
    };
    let logind = Logind {
        bus: mock.bus.clone(),
        drop_in_dir,
    };
    let log = Log::default();
    let node = FakeNode {
        logind: fake.clone(),
        log: log.clone(),
    };
    let periods = Period::regular_and_critical(30, 10).unwrap();
    let task = tokio::spawn(run(periods, logind, node));
    let is_locked = || fake.lock().unwrap().is_locked();
    eventually("the lock is taken", is_locked).await;
    assert_eq!(fake.lock().unwrap().delay_s, 31);

    // A signal alone stops nothing. The second one is read only after the first has been handled.
    announce(false).await;
    announce(false).await;
    eventually("logind is asked", || fake.lock().unwrap().checks == 3).await;
    assert!(log.lock().unwrap().is_empty());
    // A child, such as containerd, must not inherit the lock.
    let _child = tokio::process::Command::new("sleep")
        .arg("600")
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    announce(true).await;
    eventually("the lock is released", || !is_locked()).await;
    announce(false).await;
    eventually("the lock is taken again", is_locked).await;
    let expected = [
        "begin, locked: true",
        "priority 0 gets 20 s",
        "priority 2000000000 gets 10 s",
        "cancel",
    ];
    assert_eq!(*log.lock().unwrap(), expected);

    mock.disconnect().await;
    eventually("the loss of the bus is noticed", || !is_locked()).await;
    eventually("the agent reconnects", is_locked).await;
    task.abort();
    eventually("the lock ends with the agent", || !is_locked()).await;
}

#[tokio::test(start_paused = true)]
async fn each_group_waits_for_the_one_below_at_most_its_period() {
    let periods = [(0, 60), (1000, 20), (5000, 30), (9000, 10)];
    let periods = periods.map(|(priority, grace_s)| Period { priority, grace_s });
    let log = Log::default();
    let pods = [(9999, 2), (1000, 500), (999, 3), (-5, 1)];
    let pods = pods.map(|(priority, takes_s)| pod(priority, takes_s, &log));
    let begin = Instant::now();
    stop_pods(&periods, pods.into()).await;
    assert_eq!(begin.elapsed().as_secs(), 3 + 20 + 2);
    let expected = [
        "priority 999 gets 60 s",
        "priority -5 gets 60 s",
        "priority 1000 gets 20 s",
        "priority 9999 gets 10 s",
    ];
    assert_eq!(*log.lock().unwrap(), expected);
}

#[test]
fn the_critical_period_is_part_of_the_whole() {
    assert_eq!(Period::regular_and_critical(0, 0), Ok(Vec::new()));
    assert!(Period::regular_and_critical(10, 11).is_err());
}
