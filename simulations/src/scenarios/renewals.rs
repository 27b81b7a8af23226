//! The checks of history accept expired renewals of a Lease, also if they expire before they are read, and no other gap.

use super::{Harness, done, run_scenario};
use crate::history::HistoryChecker;
use crate::invariants::complete::{Complete, INVARIANT};
use crate::workload::ClientLog;
use crate::workload::leases::Candidate;
use eventstore::Retain;
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

#[test]
fn renewals_expire_and_changes_of_the_holder_stay() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let policy = json!({"renewals": "2s"});
        done(
            harness
                .call(0, Method::POST, "/reckon/v1/retention", Some(&policy))
                .await,
        );
        let (store, log) = (harness.replica(0).store(), ClientLog::default());
        let candidate =
            |index| tokio::spawn(Candidate::new(index, 1, &harness.cluster, log.clone()).run());
        let candidates = [0, 1].map(candidate);
        let mut prompt = HistoryChecker::new(Retain::Forever);
        for _ in 0..700 {
            sleep(Duration::from_secs(1)).await;
            prompt.read(store, &store.view(), &log).unwrap();
        }
        candidates.iter().for_each(|candidate| candidate.abort());
        let counts = log.lock().counts;
        assert!(
            counts.holder_changes > 5 && log.lock().violation.is_none(),
            "{counts:?}"
        );
        let expired = prompt.complete.check(store, 1..=u64::MAX).unwrap();
        assert!(expired > 0, "{counts:?}");

        let mut late = HistoryChecker::new(Retain::Forever);
        late.check(store, &store.view(), &log).unwrap();

        let events = store.events(1..=u64::MAX, usize::MAX).unwrap();
        let mut ordinary = events
            .iter()
            .rev()
            .filter(|event| !event.envelope.is_renewal());
        let left_out = ordinary.nth(3).unwrap().revision();
        let mut others = events.iter().filter(|event| event.revision() != left_out);
        let mut complete = Complete::default();
        let violation = others
            .try_for_each(|event| complete.record(event))
            .unwrap_err();
        assert_eq!(violation.invariant, INVARIANT);
    });
}
