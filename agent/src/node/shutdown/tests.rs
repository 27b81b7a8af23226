//! A shutdown against a mock of logind: two scripts in the place of systemd's tools, with their state in files.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use super::*;

const BUSCTL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
*monitor) echo $$ > monitor; exec tail -s 0.05 -n +1 -f signals ;;
*PreparingForShutdown) echo "b $(cat preparing)" ;;
*InhibitDelayMaxUSec) echo "t $(cat delay)000000" ;;
*"KillUnit ssi systemd-logind.service main 1") sed -n 's/InhibitDelayMaxSec=//p' conf.d/* > delay ;;
*) exit 1 ;;
esac
"#;
const INHIBIT: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
echo "$1 $2" > lock
cat
rm lock
"#;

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
    lock: PathBuf,
    log: Log,
}

#[async_trait]
impl Node for FakeNode {
    async fn begin_shutdown(&self) -> Vec<Box<dyn RunningPod>> {
        let line = format!("begin, locked: {}", self.lock.exists());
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

/// Written by another process: a file that this one holds open for writing cannot be run while a parallel test forks.
fn install(path: &Path, script: &str) {
    let mut command = std::process::Command::new("sh");
    command.args(["-c", r#"printf %s "$1" > "$0" && chmod +x "$0""#]);
    assert!(command.arg(path).arg(script).status().unwrap().success());
}

#[tokio::test]
async fn the_lock_is_held_until_the_pods_have_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let read = |name: &str| fs::read_to_string(path(name)).unwrap_or_default();
    install(&path("busctl"), BUSCTL);
    install(&path("inhibit"), INHIBIT);
    fs::write(path("delay"), "5").unwrap();
    fs::write(path("preparing"), "false").unwrap();
    let mut signals = fs::File::create(path("signals")).unwrap();
    let mut announce = |preparing: &str| {
        fs::write(path("next"), preparing).unwrap();
        fs::rename(path("next"), path("preparing")).unwrap();
        signals.write_all(b"{}\n").unwrap();
    };
    let logind = Logind {
        busctl: path("busctl"),
        inhibit: path("inhibit"),
        drop_in_dir: path("conf.d"),
    };
    let log = Log::default();
    let node = FakeNode {
        lock: path("lock"),
        log: log.clone(),
    };
    let periods = Period::regular_and_critical(30, 10).unwrap();
    let task = tokio::spawn(run(periods, logind, node));
    let is_locked = || read("lock") == "--what=shutdown --mode=delay\n";
    eventually("the lock is taken", is_locked).await;
    assert_eq!(read("delay"), "31\n");

    // A signal alone stops nothing.
    announce("false");
    sleep(Duration::from_millis(300)).await;
    assert!(log.lock().unwrap().is_empty());
    announce("true");
    eventually("the lock is released", || !is_locked()).await;
    announce("false");
    eventually("the lock is taken again", is_locked).await;
    let expected = [
        "begin, locked: true",
        "priority 0 gets 20 s",
        "priority 2000000000 gets 10 s",
        "cancel",
    ];
    assert_eq!(*log.lock().unwrap(), expected);

    task.abort();
    let monitor = format!("/proc/{}/cwd", read("monitor").trim());
    let have_ended = || !is_locked() && !Path::new(&monitor).exists();
    eventually("the helpers end with the agent", have_ended).await;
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
