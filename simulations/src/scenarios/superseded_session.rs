//! An agent's write arrives after its node has opened another session. Random faults seldom produce that order.

use super::{ANSWER_TIMEOUT, Harness, NODE_GRACE_S, SEED, run_scenario};
use crate::cluster::SimCluster;
use crate::injected_bugs::InjectedBug;
use crate::invariants::leaks::Incarnations;
use crate::invariants::{HistoryInvariant, Violation, fenced::Fenced};
use eventstore::{Actor, Cause, Command, Intent, Rejection};
use replica::{Draft, ProposeError};
use std::assert_matches;
use tokio::time::Instant;

/// If the late write is accepted, what the invariant says of it.
async fn late_write(bug: Option<InjectedBug>) -> Result<Option<Violation>, ProposeError> {
    let cluster = SimCluster::new(SEED, 3, bug, NODE_GRACE_S, Incarnations::default());
    let harness = Harness::from_cluster(cluster, 0).await;
    let (replica, mut invariant) = (harness.replica(0), Fenced::default());
    let mut propose = async |actor, intent, command| {
        let (mut request, draft) = (
            replica.request(actor, Cause::default()),
            Draft {
                intent,
                expectations: Vec::new(),
                command,
            },
        );
        let event = replica
            .propose(&mut request, draft, Instant::now() + ANSWER_TIMEOUT)
            .await;
        event.map(|event| (event.revision(), invariant.event(&event).err()))
    };
    let server = || Actor::Server {
        name: replica.name().into(),
    };
    let agent = |epoch| Actor::Agent {
        node: "a".into(),
        epoch,
    };
    let open = || Command::OpenSession {
        node: "a".into(),
        server: replica.name().into(),
    };
    let write = |name: &str| Command::Hold {
        name: name.into(),
        revision: 1,
    };

    let (epoch, _) = propose(server(), Intent::Session, open()).await.unwrap();
    assert_eq!(
        propose(agent(epoch), Intent::Hold, write("in-time"))
            .await
            .unwrap()
            .1,
        None
    );
    propose(server(), Intent::Session, open()).await.unwrap();
    Ok(propose(agent(epoch), Intent::Hold, write("late")).await?.1)
}

#[test]
fn a_superseded_session_is_fenced_and_an_unfenced_one_is_caught() {
    run_scenario(async {
        assert_matches!(
            late_write(None).await,
            Err(ProposeError::Rejected(Rejection::Fenced { .. }))
        );
    });
    run_scenario(async {
        let violation = late_write(Some(InjectedBug::UnfencedSession))
            .await
            .unwrap();
        assert_eq!(violation.unwrap().invariant, "fenced sessions");
    });
}
