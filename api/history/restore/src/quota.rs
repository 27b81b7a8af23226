//! Holds a team's restore to its quotas. It is checked net of its own deletions, and each event stores the usage that results, so
//! that concurrent writers cannot use the same room.

use super::sink::after;
use admission::plugins::{policy_version_key, recounted_quota};
use admission::write::{Origin, Overlay, Prepared, Transaction, Write};
use apiserver::request::RequestContext;
use apiserver::response::propose_error;
use eventstore::{Change, Key, Mutation, View};
use past::desired::with_body;
use restore_rules::step::{Action, Step};
use std::collections::BTreeSet;
use types::error::StatusError;
use types::quota::QUOTAS;
use types::write::Operation;

/// `view` without the objects `absent`, and with the quotas that apply to `writes` counted accordingly.
pub(super) fn net_view(
    call: &RequestContext,
    view: &View,
    absent: &BTreeSet<Key>,
    writes: &[&Write],
) -> Result<View, StatusError> {
    let freed = absent.iter().filter(|key| view.get(key).is_some());
    let removals = freed.map(|key| Change {
        key: key.clone(),
        what: Mutation::Remove,
    });
    let mut state = after(view, &call.request(), removals.collect()).map_err(propose_error)?;
    let cluster = Overlay::new(state.view().clone());
    for namespace in BTreeSet::from_iter(writes.iter().map(|write| &write.key.namespace)) {
        for quota in cluster.list(QUOTAS, namespace) {
            if let Some(recounted) = recounted_quota(quota, &cluster) {
                state.insert_base_object(with_body(quota, &recounted)?);
            }
        }
    }
    Ok(state.view().clone())
}

/// What an event must carry besides its `changes`. `view` is the one that its plan was checked against, so an event that follows a
/// charge of the same plan is rejected, and planned again.
pub(super) fn charges(
    call: &RequestContext,
    view: &View,
    event: &[Step],
    changes: &[Change],
) -> Result<Prepared, StatusError> {
    let (request, registry) = (call.request(), call.registry());
    let result = after(view, &request, changes.to_vec()).map_err(propose_error)?;
    let result = Overlay::new(result.view().clone());
    let env = registry.environment(Origin::Restore, &request.actor);
    let mut transaction = Transaction::new(&env, Overlay::new(view.clone()));
    let written = event.iter().filter(|step| step.action != Action::Delete);
    for namespace in BTreeSet::from_iter(written.map(|step| &step.key.namespace)) {
        transaction.expect(
            transaction
                .cluster()
                .unchanged(&policy_version_key(namespace)),
        );
        for quota in view.list(QUOTAS, Some(namespace)) {
            if event.iter().all(|step| step.key != quota.key)
                && let Some(recounted) = recounted_quota(quota, &result)
            {
                let write = registry.resolve(quota.key.clone(), Operation::Status(recounted))?;
                transaction
                    .write(Write {
                        skips_review: true,
                        ..write
                    })
                    .map_err(|refusal| *refusal.status)?;
            }
        }
    }
    Ok(transaction.finish())
}
