//! A proposal without expectations reaches the log twice. Random faults seldom repeat one that could succeed again.

use super::{ANSWER_TIMEOUT, Harness, NODE_GRACE_S, SEED, run_scenario};
use crate::cluster::SimCluster;
use crate::injected_bugs::InjectedBug;
use crate::invariants::leaks::Incarnations;
use crate::invariants::{HistoryInvariant, Violation, once::Once};
use eventstore::{Actor, Cause, Command, Intent};
use replica::Draft;
use tokio::time::Instant;

async fn propose_twice(bug: Option<InjectedBug>) -> Result<(), Violation> {
    let cluster = SimCluster::new(SEED, 3, bug, NODE_GRACE_S, Incarnations::default());
    let harness = Harness::from_cluster(cluster, 0).await;
    let replica = harness.replica(0);
    let mut request = replica.request(
        Actor::Server {
            name: replica.name().into(),
        },
        Cause::default(),
    );
    // Both copies are retries, which are sent because neither has an outcome yet.
    (request.is_new, request.first_sent) = (false, replica.store().position().index);
    let propose = async |server| {
        let replica = harness.replica(server);
        let command = Command::OpenSession {
            node: "a".into(),
            server: replica.name().into(),
        };
        let draft = Draft {
            intent: Intent::Session,
            expectations: Vec::new(),
            command,
        };
        let event = replica
            .propose(&mut request.clone(), draft, Instant::now() + ANSWER_TIMEOUT)
            .await;
        event.ok().map(|event| event.revision())
    };
    let (first, second) = tokio::join!(propose(0), propose(1));
    let first = first.unwrap();
    replica
        .barrier(Instant::now() + ANSWER_TIMEOUT)
        .await
        .unwrap();
    let (events, mut invariant) = (
        replica
            .store()
            .events(first..=replica.view().revision, usize::MAX)
            .unwrap(),
        Once::default(),
    );
    events.iter().try_for_each(|event| invariant.event(event))?;
    assert_eq!(second, Some(first));
    Ok(())
}

#[test]
fn a_repeated_proposal_is_applied_once_and_a_second_time_is_caught() {
    run_scenario(async { assert_eq!(propose_twice(None).await, Ok(())) });
    run_scenario(async {
        let violation = propose_twice(Some(InjectedBug::ForgottenOutcome))
            .await
            .unwrap_err();
        assert_eq!(violation.invariant, "applied at most once");
    });
}
