//! Forwarding of proposals to the leader.

use crate::harness::cluster;
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, Intent};
use eventstore::{Proposal, decode, encode};
use replica::forward::{FORWARD_TIMEOUT, ForwardResult, METHOD_PROPOSE_ONCE, MessageId};
use replica::{Draft, Replica};
use seams::NetworkError;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn concurrent_proposals_of_a_follower_are_applied() {
    let servers = cluster(3).await;
    let mut replicas = servers.iter().map(|server| server.replica());
    let follower = replicas.find(|it| !it.node().status().leads()).unwrap();

    let asked = (0..50).map(|number| async move {
        let actor = Actor::Server {
            name: "test".into(),
        };
        let command = Command::Hold {
            name: format!("hold-{number}").into(),
            revision: 1,
        };
        let draft = Draft {
            intent: Intent::Hold,
            expectations: Vec::new(),
            command,
        };
        let mut request = follower.request(actor, Cause::default());
        let deadline = Instant::now() + Duration::from_secs(20);
        follower.propose(&mut request, draft, deadline).await
    });
    for proposed in futures::future::join_all(asked).await {
        let event = proposed.unwrap();
        assert!(follower.view().revision >= event.revision());
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_comes_again_is_not_read() {
    let servers = cluster(3).await;
    let (leaders, followers): (Vec<_>, Vec<_>) = servers
        .iter()
        .partition(|server| server.replica().node().status().leads());
    let (leader, follower) = (leaders[0].replica(), followers[0].replica());
    let (term, peer) = leader.node().term_and_leader().unwrap();
    let proposal = |name: &str| {
        let proposal = Proposal {
            id: eventstore::ProposalId {
                uuid: leader.ids().uuid(),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "test".into(),
            },
            cause: Cause::default(),
            intent: Intent::Hold,
            first_sent: leader.store().position().index,
            salt: leader.ids().salt(),
            expectations: Vec::new(),
            command: Command::Hold {
                name: name.into(),
                revision: 1,
            },
        };
        Bytes::from(encode(&proposal))
    };
    let send = async |term, number, proposal: Bytes| {
        let once = MessageId {
            term,
            incarnation: 7,
            number,
        };
        let message = encode(&(once, vec![proposal])).into();
        let answer = follower
            .node()
            .call(&peer, METHOD_PROPOSE_ONCE, message, FORWARD_TIMEOUT)
            .await;
        answer.map(|answer| decode::<Vec<ForwardResult>>(&answer).unwrap())
    };
    assert_eq!(
        send(term, 1, proposal("a")).await,
        Ok(vec![ForwardResult::Queued])
    );
    // Whatever it says: another proposal here, so that nothing but the number tells.
    for (term, number) in [(term, 1), (term - 1, 2), (term + 1, 2)] {
        let refused = send(term, number, proposal("b")).await;
        assert!(
            matches!(refused, Err(NetworkError::Refused { .. })),
            "{refused:?}"
        );
    }
    assert_eq!(
        send(term, 2, proposal("c")).await,
        Ok(vec![ForwardResult::Queued])
    );
    let holds = |replica: &Replica| -> Vec<String> {
        let retention = replica.view().retention;
        retention
            .holds()
            .map(|(name, _)| name.to_string())
            .collect()
    };
    for _ in 0..1_000 {
        if holds(leader).contains(&"c".to_owned()) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(holds(leader), ["a", "c"]);
}
