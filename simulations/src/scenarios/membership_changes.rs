//! Servers join, leave, take over leadership and are upgraded under continuous writes. No write is lost, and none waits longer than an
//! election. Time is virtual, so the bounds do not depend on the machine's load.

use super::{CONFIG_MAPS, Harness, SEED, cluster, done, run_scenario};
use crate::agents;
use crate::cluster::{Frontends, SimCluster};
use crate::fakes::SimNet;
use crate::workload::{Answer, call};
use eventstore::MAX_SUPPORTED_VERSION;
use futures::future::join;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use server::config::Joined;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const MEMBERS: &str = "/reckon/v1/members";
const WRITERS: usize = 3;
/// The pause between two writes of one client.
const PAUSE: Duration = Duration::from_millis(60);
/// The pause before a client retries on another server.
const RETRY: Duration = Duration::from_millis(10);

/// The longest gap in writes after a leader crash: the 350 ms leader lease, an election timeout of 200 to 350 ms, and a few messages for
/// the election and the client's retry.
const KILLED_GAP: Duration = Duration::from_millis(350 + 350 + 150);
/// The longest gap without a leader crash. A leadership transfer waits for no timeout, so this is a few messages plus `PAUSE`.
const CLEAN_GAP: Duration = Duration::from_millis(100);

/// Clients that write continuously. Each starts on a different server, and moves to the next when a request fails.
struct Writers {
    tasks: Vec<JoinHandle<()>>,
    /// The name and time of each acknowledged write.
    acknowledged: Arc<Mutex<Vec<(String, Instant)>>>,
}

impl Writers {
    fn start(cluster: &SimCluster) -> Self {
        let acknowledged = Arc::<Mutex<Vec<_>>>::default();
        let writer = |number| {
            let (frontends, net) = (cluster.frontends.clone(), cluster.net.clone());
            tokio::spawn(write(number, frontends, net, acknowledged.clone()))
        };
        Self {
            tasks: (0..WRITERS).map(writer).collect(),
            acknowledged,
        }
    }

    /// Checks that writes were acknowledged after `since`, with no gap longer than `max`.
    fn check_gap(&self, since: Instant, max: Duration, what: &str) {
        let acknowledged = self.acknowledged.lock().unwrap();
        let times = acknowledged
            .iter()
            .map(|(_, at)| *at)
            .filter(|at| *at >= since);
        let times: Vec<_> = [since]
            .into_iter()
            .chain(times)
            .chain([Instant::now()])
            .collect();
        let gap = times
            .array_windows()
            .map(|&[start, end]| end - start)
            .max()
            .unwrap();
        println!(
            "{what}: {} acknowledged, the longest gap {gap:?}",
            times.len() - 2
        );
        assert!(times.len() > 2, "{what}: nothing was acknowledged");
        assert!(gap <= max, "{what}: {gap:?} without an acknowledgement");
    }

    fn end(self) -> Vec<String> {
        self.tasks.iter().for_each(JoinHandle::abort);
        let acknowledged = self.acknowledged.lock().unwrap();
        acknowledged.iter().map(|(name, _)| name.clone()).collect()
    }
}

async fn write(
    number: usize,
    frontends: Frontends,
    net: SimNet,
    acknowledged: Arc<Mutex<Vec<(String, Instant)>>>,
) {
    let client = format!("client-{number}");
    let mut server = number;
    for count in 0..u64::MAX {
        let name = format!("{client}-{count}");
        let map = json!({"metadata": {"name": name}});
        loop {
            let members = frontends.members();
            let target = &members[server % members.len()];
            match call(
                &frontends,
                &net,
                &client,
                target,
                Method::POST,
                CONFIG_MAPS,
                Some(&map),
            )
            .await
            {
                // A conflict means that an earlier attempt succeeded and its response was lost.
                Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => break,
                Answer::Refused(..) | Answer::Unknown => server += 1,
            }
            sleep(RETRY).await;
        }
        acknowledged.lock().unwrap().push((name, Instant::now()));
        sleep(PAUSE).await;
    }
}

/// Checks that every running server has all acknowledged writes.
async fn check_present(harness: &Harness, names: &[String]) {
    for (index, server, _) in harness.cluster.alive() {
        let list = done(harness.call(index, Method::GET, CONFIG_MAPS, None).await);
        let items = list["items"].as_array().unwrap();
        let present = |name: &String| items.iter().any(|item| item["metadata"]["name"] == **name);
        let lost: Vec<_> = names.iter().filter(|name| !present(name)).collect();
        assert!(lost.is_empty(), "{} lost {lost:?}", server.name);
    }
}

/// The index of a running server, preferably the leader.
fn any_server(harness: &Harness) -> usize {
    harness
        .leader()
        .unwrap_or_else(|| harness.cluster.alive().next().unwrap().0)
}

async fn role(harness: &Harness, name: &str) -> Option<Value> {
    match harness
        .call(any_server(harness), Method::GET, MEMBERS, None)
        .await
    {
        Answer::Done(list) => {
            let members = list["members"].as_array()?.iter();
            members
                .filter(|member| member["name"] == name)
                .map(|member| member["role"].clone())
                .next_back()
        }
        Answer::Refused(..) | Answer::Unknown => None,
    }
}

/// Adds a server, starts it, and waits until it is a voter. Returns its member id.
async fn add(harness: &mut Harness, name: &str) -> u64 {
    add_as(harness, name, "voter").await
}

/// Like [`add`], for the role `wanted`.
async fn add_as(harness: &mut Harness, name: &str, wanted: &str) -> u64 {
    let promote = wanted == "voter";
    let body = json!({"name": name, "address": format!("{name}:6443"), "promote": promote});
    done(
        harness
            .call(any_server(harness), Method::POST, MEMBERS, Some(&body))
            .await,
    );
    let (frontends, net) = (&harness.cluster.frontends, &harness.cluster.net);
    let via = harness.name(any_server(harness));
    let path = "/reckon/v1/join";
    let response = done(
        call(
            frontends,
            net,
            name,
            &via,
            Method::POST,
            path,
            Some(&json!({})),
        )
        .await,
    );
    let joined = Joined {
        id: response["id"].as_u64().unwrap(),
        cluster: response["cluster"].as_str().unwrap().to_owned(),
    };
    let id = joined.id;
    let index = harness.cluster.add_joined(name.to_owned(), joined);
    harness.cluster.start_with_retries(index).await;
    harness
        .until("the server to reach its role", 60, async || {
            let role = role(harness, name).await?;
            (role == wanted || role == "leader").then_some(())
        })
        .await;
    id
}

/// Removes a member, running or not, and stops it permanently.
async fn remove(harness: &mut Harness, name: &str) {
    let path = format!("{MEMBERS}/{name}/remove");
    harness
        .until("the member to be removed", 60, async || {
            let answer = harness
                .call(any_server(harness), Method::POST, &path, Some(&json!({})))
                .await;
            let removed = matches!(
                answer,
                Answer::Done(_) | Answer::Refused(StatusCode::NOT_FOUND, _)
            );
            removed.then_some(())
        })
        .await;
    let mut members = harness.cluster.members();
    let index = members.find(|(_, server)| server.name == name).unwrap().0;
    drop(members);
    harness.cluster.decommission(index);
}

#[test]
fn membership_changes_do_not_interrupt_writes() {
    run_scenario(async {
        let mut harness = Harness::from_cluster(cluster(1), 0).await;
        let writers = Writers::start(&harness.cluster);
        for number in 2..=5 {
            let since = Instant::now();
            add(&mut harness, &format!("server-{number}")).await;
            writers.check_gap(since, CLEAN_GAP, &format!("growing to {number}"));
        }
        // Replace a permanently failed server: first a follower, then the leader.
        let mut ids = 6..;
        for is_leader in [false, true] {
            let since = Instant::now();
            let leader = harness.leader().unwrap();
            let members: Vec<_> = harness.cluster.members().map(|(index, _)| index).collect();
            let victim = members
                .into_iter()
                .find(|index| (*index == leader) == is_leader);
            let victim = victim.unwrap();
            let name = harness.name(victim);
            harness.cluster.crash(victim);
            harness
                .until("a leader", 10, async || harness.leader())
                .await;
            remove(&mut harness, &name).await;
            let id = add(&mut harness, &name).await;
            assert_eq!(Some(id), ids.next(), "the replacement should get a new id");
            let max = if is_leader { KILLED_GAP } else { CLEAN_GAP };
            writers.check_gap(
                since,
                max,
                &format!("replacing {name} (leader: {is_leader})"),
            );
        }
        // Leadership is moved on request.
        for _ in 0..3 {
            let since = Instant::now();
            let path = format!("{MEMBERS}/transfer-leader");
            done(
                harness
                    .call(any_server(&harness), Method::POST, &path, Some(&json!({})))
                    .await,
            );
            sleep(Duration::from_secs(1)).await;
            writers.check_gap(since, CLEAN_GAP, "transferring leadership");
        }
        // Shrink to one server by removing the leader each time.
        for left in (1..=4).rev() {
            let since = Instant::now();
            let name = harness.name(harness.leader().unwrap());
            remove(&mut harness, &name).await;
            sleep(Duration::from_secs(1)).await;
            writers.check_gap(since, CLEAN_GAP, &format!("shrinking to {left}"));
        }
        let names = writers.end();
        check_present(&harness, &names).await;
    });
}

/// Each server in turn shuts down cleanly or is killed, and restarts with the next release.
fn check_rolling(killed: bool) {
    run_scenario(async {
        let mut servers = cluster(3);
        servers.use_previous_release();
        let mut harness = Harness::from_cluster(servers, 0).await;
        let writers = Writers::start(&harness.cluster);
        sleep(Duration::from_secs(1)).await;
        for index in 0..3 {
            let since = Instant::now();
            let (name, was_leader) = (harness.name(index), harness.leader() == Some(index));
            if !killed {
                harness.replica(index).clone().stop().await.unwrap();
            }
            harness.cluster.crash(index);
            sleep(Duration::from_secs(2)).await;
            harness.cluster.upgrade(index);
            harness.cluster.start_with_retries(index).await;
            harness
                .until("the server to catch up", 20, async || {
                    let leader = harness.replica(harness.leader()?).view();
                    (harness.replica(index).view().revision + 5 >= leader.revision).then_some(())
                })
                .await;
            // Long enough to include one of the leader's version checks.
            sleep(Duration::from_secs(6)).await;
            let max = if killed && was_leader {
                KILLED_GAP
            } else {
                CLEAN_GAP
            };
            writers.check_gap(
                since,
                max,
                &format!("upgrading {name} (leader: {was_leader})"),
            );
        }
        let since = Instant::now();
        harness
            .until("the format level to be raised", 20, async || {
                let mut alive = harness.cluster.alive();
                alive
                    .all(|(_, _, parts)| parts.replica.view().level == MAX_SUPPORTED_VERSION)
                    .then_some(())
            })
            .await;
        sleep(Duration::from_secs(1)).await;
        writers.check_gap(since, CLEAN_GAP, "raising the format level");
        let names = writers.end();
        check_present(&harness, &names).await;
    });
}

#[test]
fn rolling_upgrade_does_not_interrupt_writes() {
    check_rolling(false);
}

#[test]
fn rolling_upgrade_with_crashes_delays_writes_by_one_election_at_most() {
    check_rolling(true);
}

/// Waits until the log records the node's session on this server.
async fn wait_for_session(harness: &Harness, node: &str, server: &str) {
    let what = format!("{node} to connect to {server}");
    let connected = async || {
        let view = harness.replica(harness.leader()?).view();
        let session = view.session(node)?;
        (session.lost.is_none() && *session.server == *server).then_some(())
    };
    harness.until(&what, 30, connected).await;
}

/// The removed learner's process keeps running here. It detects its removal by itself, and its agents move without waiting for it to exit.
#[test]
fn agents_leave_a_removed_learner() {
    run_scenario(async {
        let mut harness = Harness::from_cluster(cluster(3), 0).await;
        add_as(&mut harness, "server-4", "learner").await;
        let (node, servers) = (agents::name(1), ["server-4", "server-1"].map(str::to_owned));
        let net = harness.cluster.net.clone();
        // Force the agent to connect to the learner.
        net.cut(std::slice::from_ref(&node), &servers[1..]);
        harness.agents =
            agents::Agents::start(1, SEED, servers.to_vec(), &harness.cluster, Instant::now());
        wait_for_session(&harness, &node, "server-4").await;
        net.heal();
        // Longer than a learner takes to check its membership and stop. This one is still a member, so it keeps running.
        sleep(Duration::from_secs(10)).await;
        assert_eq!(harness.status(3).fault, None);
        wait_for_session(&harness, &node, "server-4").await;

        let path = format!("{MEMBERS}/server-4/remove");
        done(
            harness
                .call(any_server(&harness), Method::POST, &path, Some(&json!({})))
                .await,
        );
        wait_for_session(&harness, &node, "server-1").await;
        let fault = async || harness.status(3).fault;
        let fault = harness
            .until("the learner to detect its removal", 10, fault)
            .await;
        assert!(harness.replica(3).node().status().removed, "{fault}");
    });
}

/// Either voter may be removed, but not both. The second request is refused, however close together they are.
#[test]
fn concurrent_removals_keep_the_last_voter() {
    // With some of these delays, both requests read the membership before either has written.
    for late_ms in 0..8 {
        run_scenario(async {
            let harness = Harness::from_cluster(cluster(2), 0).await;
            let leader = harness.leader().unwrap();
            let remove = async |index: usize, late_ms| {
                sleep(Duration::from_millis(late_ms)).await;
                let path = format!("{MEMBERS}/{}/remove", harness.name(index));
                harness
                    .call(index, Method::POST, &path, Some(&json!({})))
                    .await
            };
            let both = join(remove(leader, late_ms), remove(1 - leader, 0));
            let (one, other) = both.await;
            let last = "the only voter";
            let refused = [&one, &other].map(|answer| answer.to_string().contains(last));
            assert!(refused[0] != refused[1], "{late_ms} ms: {one}; {other}");
            let left = harness.until("one member to remain", 20, async || {
                let list = harness
                    .call(any_server(&harness), Method::GET, MEMBERS, None)
                    .await;
                let Answer::Done(list) = list else {
                    return None;
                };
                let members = list["members"].as_array()?;
                (members.len() == 1).then(|| members[0]["role"].clone())
            });
            assert_eq!(left.await, "leader", "{late_ms} ms");
        });
    }
}
