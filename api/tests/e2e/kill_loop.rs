//! A loop of kill -9 under a load of writes: a follower, the leader, two at once, all three. Everything is as it was acknowledged last:
//! nothing made or changed is lost, and nothing deleted comes back.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Options};
use crate::harness::process::Process;
use crate::harness::wait;
use crate::harness::writes::Writes;

/// Of load between two killings.
const PAUSE: Duration = Duration::from_millis(1_500);
/// The first rounds kill the leader, one server, two, and all three.
const KINDS: u16 = 4;

#[test]
fn acknowledged_writes_survive_ten_seconds_of_kills() {
    kill_loop(Duration::from_secs(10), 7);
}

#[test]
#[ignore = "long"]
fn full_acknowledged_writes_survive_a_minute_of_kills() {
    kill_loop(Duration::from_secs(60), 15);
}

/// Runs for `duration`, and on until every kind of kill has happened. `killed_least`: fewer would be no loop.
fn kill_loop(duration: Duration, killed_least: u32) {
    // `reckon up` waits ever longer before it starts again what keeps ending, and there would be no load for the rest of the loop.
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let writes = Writes::start(&cluster, "loop");
    let mut members = Members {
        cluster: &cluster,
        started_again: BTreeMap::new(),
    };
    let began = Instant::now();
    let mut killed: BTreeMap<u16, u32> = BTreeMap::new();
    for round in 0.. {
        // So that each killing meets writes that are answered.
        let before = writes.count();
        wait::until("a write to be acknowledged", 60, || {
            if writes.count() > before {
                Ok(())
            } else {
                Err(cluster.status())
            }
        });
        std::thread::sleep(PAUSE);
        if began.elapsed() > duration && round >= KINDS {
            break;
        }
        let one = round % 3 + 1;
        let victims = match round % 8 {
            0 | 4 | 6 => vec![members.leader()],
            1 | 5 => vec![one],
            3 => vec![1, 2, 3],
            _ => vec![one, one % 3 + 1],
        };
        members.kill_9(&victims);
        for victim in victims {
            *killed.entry(victim).or_default() += 1;
            members.start(victim);
        }
    }
    cluster.wait_until_back();
    std::thread::sleep(Duration::from_secs(2));
    let acknowledged = writes.finish();
    println!(
        "killed {killed:?}; {} writes acknowledged, longest gap {:.2} s",
        acknowledged.count,
        acknowledged.longest_gap.as_secs_f32()
    );
    assert!(
        killed.values().sum::<u32>() >= killed_least && killed.len() == 3,
        "{killed:?}"
    );
    cluster.wait_until_level();
    acknowledged.check_present(&cluster);
    cluster.reckon_json(&["verify"]);
    drop(members);
    cluster.stop();
}

/// The three servers: as `reckon up` started them, and then as this test did.
struct Members<'a> {
    cluster: &'a Cluster,
    started_again: BTreeMap<u16, Process>,
}

impl Members<'_> {
    fn leader(&self) -> u16 {
        let leader = self.cluster.leader();
        let number = leader.strip_prefix("server-").unwrap();
        number.parse().unwrap()
    }

    /// One right after the other.
    fn kill_9(&mut self, victims: &[u16]) {
        for victim in victims {
            match self.started_again.get_mut(victim) {
                Some(process) => process.kill_9(),
                None => self.cluster.kill_9(&[&format!("server-{victim}")]),
            }
        }
        // One that is in the middle of a write has its port and its folder until that is done.
        for victim in victims {
            let name = format!("server-{victim}");
            wait::until("the server to end", 30, || {
                self.cluster.pid(&name).map_or(Ok(()), Err)
            });
        }
    }

    fn start(&mut self, number: u16) {
        let process = Process::start_first(self.cluster, number, &format!("server-{number}"));
        self.started_again.insert(number, process);
    }
}
