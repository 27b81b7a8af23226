//! Members join and leave, and a server that has lost its disk is refused.

use crate::cluster::slow_elections;
use crate::*;
use seams::RefusalCode;

#[tokio::test(start_paused = true)]
async fn a_member_joins_and_one_leaves() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    cluster.append(payload(0)).await;
    cluster.run(4, None).await.unwrap();
    let leader = cluster.leader().await;
    cluster.node(leader).add_learner(&peer(4)).await.unwrap();
    eventually(async || cluster.node(leader).promote_member(4).await.ok()).await;
    let removed = (1..=3).find(|id| *id != leader).unwrap();
    cluster.node(leader).remove_member(removed).await.unwrap();
    cluster.kill(removed);
    let position = cluster.append(payload(1)).await;
    cluster.applied(position.index).await;
    let members = cluster.node(4).status().members;
    assert!(
        members
            .iter()
            .all(|member| member.voter && member.peer.id != removed)
    );
    assert_eq!(members.len(), 3);

    // The server missed its removal, and learns of it when it campaigns.
    cluster.run(removed, None).await.unwrap();
    let failed = eventually(async || cluster.node(removed).status().failed).await;
    assert!(failed.contains("was removed from the cluster"), "{failed}");
    assert!(cluster.node(removed).status().removed);
}

/// Starts three voters and the learner 4. Returns the cluster and its leader.
async fn with_a_learner() -> (Cluster, u64) {
    let mut cluster = Cluster::start(3, slow_elections).await;
    // A leader refuses membership changes until the initial membership is committed.
    cluster.append(payload(0)).await;
    cluster.run(4, None).await.unwrap();
    let leader = cluster.leader().await;
    cluster.node(leader).add_learner(&peer(4)).await.unwrap();
    let position = cluster.append(payload(1)).await;
    cluster.applied(position.index).await;
    (cluster, leader)
}

/// A learner never campaigns, which is how voters learn of their removal.
#[tokio::test(start_paused = true)]
async fn removed_learner_learns_of_its_removal() {
    let (cluster, leader) = with_a_learner().await;
    cluster.node(leader).remove_member(4).await.unwrap();
    let failed = eventually(async || cluster.node(4).status().failed).await;
    assert!(cluster.node(4).status().removed, "{failed}");
}

/// The removed server keeps running at its replacement's address, with an up-to-date log.
#[tokio::test(start_paused = true)]
async fn a_server_that_was_removed_does_not_answer_for_its_replacement() {
    let (cluster, leader) = with_a_learner().await;
    let node = cluster.node(leader);
    node.remove_member(4).await.unwrap();
    let replacement = Peer { id: 5, ..peer(4) };
    node.add_learner(&replacement).await.unwrap();
    let promoted = async || node.promote_member(5).await.map_err(|why| why.to_string());
    for _ in 0..30 {
        let refused = promoted().await.unwrap_err();
        assert!(refused.contains("does not answer"), "{refused}");
        sleep(Duration::from_millis(100)).await;
    }
    // It learns of its removal, although it still receives the calls meant for its replacement.
    let failed = eventually(async || cluster.node(4).status().failed).await;
    assert!(cluster.node(4).status().removed, "{failed}");
}

/// The leader dies before the learner's addition is committed. The learner must not mistake that for a removal.
#[tokio::test(start_paused = true)]
async fn uncommitted_learner_waits_to_be_added_again() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;
    let leader = cluster.leader().await;
    // Started before the followers are killed, because a start takes longer than the leader's lease.
    cluster.run(4, None).await.unwrap();
    let others = [1, 2].map(|next| 1 + (leader - 1 + next) % 3);
    others.iter().for_each(|id| cluster.kill(*id));
    let newcomer = peer(4);
    let taken = cluster.node(leader).add_learner(&newcomer);
    let taken = tokio::time::timeout(Duration::from_secs(1), taken).await;
    assert!(taken.is_err(), "{taken:?}");
    eventually(async || {
        let members = cluster.node(4).status().members;
        members
            .iter()
            .any(|member| member.peer.id == 4)
            .then_some(())
    })
    .await;
    cluster.kill(leader);
    for id in others {
        cluster.run(id, None).await.unwrap();
    }
    cluster.append(payload(1)).await;
    // Longer than a removed learner takes to find out and stop.
    sleep(Duration::from_secs(7)).await;
    assert_eq!(cluster.node(4).status().failed, None);
    eventually(async || {
        let leader = cluster.node(cluster.leader().await);
        leader.add_learner(&newcomer).await.ok()
    })
    .await;
    let last = cluster.append(payload(2)).await;
    cluster.applied(last.index).await;
}

#[tokio::test(start_paused = true)]
async fn unsafe_membership_changes_are_refused() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    cluster.append(payload(0)).await;
    let leader = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    cluster.kill(others[0]);
    let refused = eventually(async || {
        let node = cluster.node(leader);
        if node.replication_status()?.member(others[0])?.answers {
            return None;
        }
        Some(node.remove_member(others[1]).await.unwrap_err())
    })
    .await;
    assert!(refused.to_string().contains("not a majority"), "{refused}");
    // A removed id cannot be reused.
    let node = cluster.node(leader);
    node.remove_member(others[0]).await.unwrap();
    let again = node.add_learner(&peer(others[0])).await.unwrap_err();
    assert!(again.to_string().contains("used before"), "{again}");
    // Two voters are left. One can be removed, but not the last.
    node.remove_member(others[1]).await.unwrap();
    let last = node.remove_member(leader).await.unwrap_err();
    assert!(last.to_string().contains("the only voter"), "{last}");
    cluster.append(payload(1)).await;
}

#[tokio::test(start_paused = true)]
async fn known_id_with_an_empty_disk_is_refused() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.append(payload(0)).await;
    let leader = cluster.leader().await;
    let wiped = (1..=3).find(|id| *id != leader).unwrap();
    eventually(async || {
        cluster.probes[&wiped]
            .payloads()
            .contains(&payload(0))
            .then_some(())
    })
    .await;
    cluster.kill(wiped);
    cluster.folders.remove(&wiped);
    cluster
        .run(wiped, Some((1..=3).map(peer).collect()))
        .await
        .unwrap();
    cluster.append(payload(1)).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let status = cluster.node(wiped).status();
    assert!(status.applied.is_none_or(|at| at.index == 0), "{status:?}");
    assert_ne!(status.role, Role::Leader);
    assert!(!status.removed);
    // The error tells the operator what to do. If the server campaigned before the leader called it, the error also names the refusing
    // peer.
    let advice = format!(
        "server {wiped} came back with another disk and has lost its votes and log: remove it with 'reckon member remove \
         {wiped}', and start it with an empty directory, --join and a token from \
         'reckon token create server'; if a majority has lost its disks, first run 'reckon server --recover-from-disk' on a server that \
         still has its disk"
    );
    let failed = status.failed.unwrap();
    let refusal = failed.strip_suffix(&advice).expect(&failed);
    let others = (1..=3).filter(|id| *id != wiped);
    let refusals: Vec<_> = others
        .map(|id| format!("{} refused this server: ", peer(id)))
        .collect();
    assert!(
        refusal.is_empty() || refusals.iter().any(|of| of == refusal),
        "{failed}"
    );
    assert!(cluster.probes[&wiped].payloads().is_empty());
    // The other servers keep running.
    for other in (1..=3).filter(|id| *id != wiped) {
        assert_eq!(cluster.node(other).status().failed, None, "server {other}");
    }
    cluster.append(payload(2)).await;

    // The server does not start if only its log is missing, or if the log's folder is empty, like an unmounted volume.
    cluster.kill(wiped);
    for emptied in [false, true] {
        let folder = cluster.folders[&wiped].path();
        let directory = eventually(async || raft_storage::FileDirectory::open(folder).ok()).await;
        seams::Directory::remove(&directory, "log").unwrap();
        drop(directory);
        if emptied {
            std::fs::create_dir(folder.join("log")).unwrap();
        }
        let refused = cluster.run(wiped, None).await.unwrap_err();
        assert_eq!(
            refused.to_string(),
            format!(
                "failed to open the Raft log: this server has used the data directory before, but its Raft log is missing: remove it with \
                 'reckon member remove {wiped}', and start it with an empty directory, --join and a token from \
                 'reckon token create server'"
            ),
            "emptied: {emptied}"
        );
    }
}

/// The removed server's certificate is used by a program that claims a new id and an enormous term.
#[tokio::test(start_paused = true)]
async fn a_removed_server_cannot_disturb_raft() {
    let (mut cluster, leader) = with_a_learner().await;
    cluster.node(leader).remove_member(4).await.unwrap();
    cluster.kill(4);
    let position = cluster.append(payload(2)).await;
    cluster.applied(position.index).await;
    let term = cluster.node(leader).status().term;

    // Messages as a server sends them: a version byte, then the sender (cluster, id, disk) and the body.
    let (sender, vote) = (("test", 99u64, 7u64), (1_u64 << 60, 99u64, true));
    let none = None::<()>;
    let (known_disks, entries) = (Vec::<()>::new(), 0u64);
    let append = (none, known_disks, vote, none, none, entries);
    let messages = [
        ("raft.append", message((sender, append))),
        ("raft.vote", message((sender, (vote, none, true)))),
        ("raft.transfer", message((sender, (vote, 99u64, none)))),
        ("raft.read", message((sender, ()))),
        ("raft.read-vote", message((sender, vote))),
    ];
    let network = cluster.hub.plug(&peer(4).name);
    for id in 1..=3 {
        for (method, message) in &messages {
            let wait = Duration::from_secs(5);
            let answer = network.call(&peer(id), method, message.clone(), wait).await;
            let Err(NetworkError::Refused { message, .. }) = answer else {
                panic!("server {id} answered {method}: {answer:?}");
            };
            assert_eq!(message, "server-4 is not a member of this cluster");
        }
        assert_eq!(cluster.node(id).status().term, term);
        assert!(!cluster.node(id).knows_disk(99));
    }
}

/// Release 0.6 makes this call after a refused exchange, and release 0.4 in place of the exchange.
#[tokio::test(start_paused = true)]
async fn the_witness_call_is_refused_with_its_cause() {
    let cluster = Cluster::start(3, slow_elections).await;
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;

    let network = cluster.hub.plug(&peer(2).name);
    let witness = (1_u64, None::<()>, false, Vec::<()>::new());
    // The sender's cluster and id; the refusal's code and a part of its message. The disk is that of no member.
    for (cluster_id, id, expected_code, cause) in [
        ("test", 2_u64, RefusalCode::Forbidden, "another disk"),
        ("other", 2, RefusalCode::Forbidden, "this is cluster test"),
        (
            "test",
            9,
            RefusalCode::Unavailable,
            "older than 0.6: upgrade it",
        ),
    ] {
        let request = message(((cluster_id, id, 7_u64), &witness));
        let wait = Duration::from_secs(5);
        let answer = network.call(&peer(1), "raft.witness", request, wait).await;

        let Err(NetworkError::Refused { code, message, .. }) = answer else {
            panic!("{cause}: {answer:?}");
        };
        assert_eq!(code, expected_code, "{message}");
        assert!(message.contains(cause), "{message}");
    }
}

/// Once they know that the third server has another history, they send it no other message whose refusal would stop them.
#[tokio::test(start_paused = true)]
async fn initial_members_that_formed_the_cluster_anew_stop_at_the_exchange() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;
    for id in 1..=3 {
        cluster.kill(id);
    }

    let members = Vec::from_iter((1..=3).map(peer));
    for wiped in [1, 2] {
        cluster.folders.remove(&wiped);
        cluster.run(wiped, Some(members.clone())).await.unwrap();
    }
    cluster.append(payload(1)).await;

    cluster.kill(1);
    cluster.kill(2);
    cluster.wrap_network = Box::new(|network| intercepted(network, OnlyExchanges));
    for id in [1, 3] {
        cluster.run(id, Some(members.clone())).await.unwrap();
    }

    let failed = eventually(async || cluster.node(1).status().failed).await;
    assert!(
        failed.contains("server 1 came back with another disk"),
        "{failed}"
    );
}

/// Loses every call but the exchange.
struct OnlyExchanges;

#[async_trait]
impl Interceptor for OnlyExchanges {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if method == "raft.exchange" {
            return Ok(());
        }
        Err(NetworkError::Unreachable {
            peer: to.to_string(),
            reason: "the call was lost".to_owned(),
        })
    }
}

fn message(value: impl serde::Serialize) -> Bytes {
    let encoded = bincode::serde::encode_to_vec(value, bincode::config::standard());
    [vec![1], encoded.unwrap()].concat().into()
}

#[tokio::test(start_paused = true)]
async fn a_server_that_was_down_follows_a_leader_that_joined_meanwhile() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;
    let leader = cluster.leader().await;
    let down = 1 + leader % 3;
    cluster.kill(down);
    cluster.run(4, None).await.unwrap();
    let node = cluster.node(leader);
    node.add_learner(&peer(4)).await.unwrap();
    eventually(async || node.promote_member(4).await.ok()).await;
    node.transfer_leadership(Some(4)).await.unwrap();
    cluster.run(down, None).await.unwrap();
    let last = cluster.append(payload(1)).await;
    cluster.applied(last.index).await;
    assert_eq!(cluster.node(down).status().failed, None);
}

#[tokio::test(start_paused = true)]
async fn partitioned_leader_learns_of_its_removal() {
    let cluster = Cluster::start(3, slow_elections).await;
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;
    let old = cluster.leader().await;
    cluster.hub.cut(&peer(old).name, true);
    eventually(async || {
        let mut others = cluster.nodes.values().filter(|node| node.id() != old);
        let leader = others.find(|node| node.status().leads())?;
        leader.remove_member(old).await.ok()
    })
    .await;
    cluster.hub.cut(&peer(old).name, false);
    let failed = eventually(async || cluster.node(old).status().failed).await;
    assert!(cluster.node(old).status().removed, "{failed}");
}
