//! What a restore by a user who is not a cluster administrator must pass, beyond the checks of every restore.
//!
//! The user needs the right to each write. The exact object to be stored must also pass webhooks, limit ranges and quotas, in a dry run.

use super::quota;
use admission::write::{Origin, Overlay, Refusal, Stage, Transaction, Write};
use apiserver::filters::authorization::{authorize, forbidden};
use apiserver::filters::own_routes::{HISTORY, RESTORES, own};
use apiserver::registry::{Answers, Webhooks};
use apiserver::request::RequestContext;
use apiserver::request::limits::REQUEST_TIMEOUT;
use audit::viewer::{Viewer, access_to};
use eventstore::Object;
use eventstore::{Key, View};
use kinds::mask::RemovedValues;
use restore_rules::Caller;
use restore_rules::writes::Plan;
use seams::blocking;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use types::access::Decision;
use types::error::StatusError;
use types::write::Operation;

pub(super) struct Rights {
    pub viewer: Viewer,
    call: RequestContext,
    /// The objects that admission has refused to this user. Later plans leave them.
    refused: BTreeMap<Key, StatusError>,
}

impl Rights {
    pub fn new(call: &RequestContext, viewer: Viewer) -> Self {
        Self {
            viewer,
            call: call.with(call.request()),
            refused: BTreeMap::new(),
        }
    }

    /// With the refusals so far.
    pub fn fork(&self) -> Self {
        Self {
            refused: self.refused.clone(),
            ..Self::new(&self.call, self.viewer.clone())
        }
    }

    /// The router has seen only the query's namespace, and the scope is in the body.
    pub async fn check_namespace(&self, namespace: &str) -> Result<(), StatusError> {
        let (api, user) = (&self.call.api, &self.call.user);
        authorize(api, user, &own("create", RESTORES, namespace)).await?;
        authorize(api, user, &own("get", HISTORY, namespace)).await
    }

    /// False if the restore must plan again, because a write was refused.
    pub async fn admit(&mut self, plan: &Plan, view: &View) -> Result<bool, StatusError> {
        if plan.checks.is_empty() && plan.cancellations.is_empty() {
            return Ok(true);
        }
        let checks = plan.checks.iter();
        let view = plan.view.as_ref().unwrap_or(view);
        let (deletions, others) =
            checks.partition(|write| matches!(write.operation, Operation::Delete(_)));
        if !self.admit_all(deletions, view.clone()).await {
            return Ok(false);
        }
        if !self
            .admit_without(&plan.freed, others.clone(), view)
            .await?
        {
            return Ok(false);
        }
        if plan.cancellations.is_empty() {
            return Ok(true);
        }
        // The other writes are repeated, because a creation may need them, as a RoleBinding needs its Role.
        let cancelled = BTreeSet::from_iter(plan.cancellations.iter().map(|it| it.key.clone()));
        let others = others.into_iter().filter(|it| !cancelled.contains(&it.key));
        let writes = plan.cancellations.iter().chain(others).collect();
        self.admit_without(&(&plan.freed | &cancelled), writes, view)
            .await
    }

    /// Admits the writes as if the objects `absent` were gone.
    async fn admit_without(
        &mut self,
        absent: &BTreeSet<Key>,
        writes: Vec<&Write>,
        view: &View,
    ) -> Result<bool, StatusError> {
        let net = blocking(|| quota::net_view(&self.call, view, absent, &writes))?;
        Ok(self.admit_all(writes, net).await)
    }

    /// In one transaction, so that quotas count them all.
    async fn admit_all(&mut self, mut writes: Vec<&Write>, view: View) -> bool {
        let registry = self.call.registry();
        let mut env = registry.environment(Origin::RestoreCheck, &self.call.request().actor);
        env.requester = Some(self.call.requester.clone());
        env.dry_run = true;
        let mut transaction = Transaction::new(&env, Overlay::new(view));
        let mut errors = Vec::new();
        // A write may need a later one, as a pod needs its ServiceAccount. So those that are refused get a second pass.
        for _ in 0..2 {
            errors.clear();
            for write in std::mem::take(&mut writes) {
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                let (mode, answers) = (Webhooks::Call { deadline }, Answers::until(deadline));
                let admitted = registry.admit(&mut transaction, write.clone(), mode, &answers);
                // Allocation comes after all of admission, and the plan has settled it.
                if let Err(mut refusal) = admitted.await
                    && refusal.stage != Stage::Allocation
                    && !is_name_taken(write, &refusal)
                {
                    if let Some(mask) = self.viewer.removed_values(&write.key)
                        && let Some(object) = write.operation.object()
                    {
                        mask.mask_messages(object.clone(), [&mut refusal.status.message]);
                    }
                    errors.push((write.key.clone(), *refusal.status));
                    writes.push(write);
                }
            }
        }
        let is_admitted = errors.is_empty();
        self.refused.extend(errors);
        is_admitted
    }
}

/// The plan has left out the deletion before this replacement, and its note gives the real reason.
fn is_name_taken(write: &Write, refusal: &Refusal) -> bool {
    matches!(write.operation, Operation::Create(_))
        && refusal.stage == Stage::Precondition
        && refusal.status.code == 409
}

impl Caller for Rights {
    fn is_recorded(&self, key: &Key) -> bool {
        apiserver::registry::mirror::Origin::of(&self.call.replica().view())
            .is_none_or(|it| it.records(key))
    }

    fn is_administrator(&self) -> bool {
        self.viewer.is_administrator()
    }

    fn sees(&self, key: &Key) -> bool {
        self.viewer.sees(key)
    }

    fn masks(&self, key: &Key) -> bool {
        self.viewer.masks(key)
    }

    fn removed_values(&self, key: &Key) -> Option<RemovedValues> {
        self.viewer.removed_values(key)
    }

    fn may_restore_in(&self, namespace: &str) -> bool {
        self.viewer.may(&own("create", RESTORES, namespace))
    }

    fn rights(&self) -> &dyn past::operation::Rights {
        &self.viewer
    }

    fn open(&self, object: &Arc<Object>) -> Option<Value> {
        if self.masks(&object.key) {
            return None;
        }
        Some(self.call.registry().secrets().open(object).ok()?.to_value())
    }

    fn check_write(&self, write: &Write) -> Result<(), Refusal> {
        if self.viewer.is_administrator() {
            return Ok(());
        }
        let verb = match write.operation {
            Operation::Create(_) => "create",
            Operation::Delete(_) => "delete",
            _ => "update",
        };
        let access = access_to(verb, &write.key);
        if !self.viewer.may(&access) {
            let error = forbidden(
                &self.call.user,
                &access,
                &Decision::NoOpinion(String::new()),
            );
            return Err(Stage::Admission.refuses(error));
        }
        match self.refused.get(&write.key) {
            Some(error) => Err(Stage::Admission.refuses(error.clone())),
            None => Ok(()),
        }
    }
}
