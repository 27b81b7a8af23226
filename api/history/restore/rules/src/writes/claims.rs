//! Plans the updates that change an object's claims (IP addresses, ports), and reports each claim that an object did not get back.

use super::Planner;
use crate::reason::Reason;
use crate::step::Action;
use admission::write::{Refusal, Write, claims};
use eventstore::Key;
use kinds::kind::{Claim, Kind};
use serde_json::Value;
use types::write::Operation;

/// An update that changes which claims its object holds.
pub(super) struct ClaimUpdate {
    write: Write,
    old: Value,
    /// The past version, as the write path prepares it.
    wanted: Value,
    /// The same without the claims that turned out to be unavailable.
    new: Value,
}

impl ClaimUpdate {
    pub fn new(write: Write, old: Value, new: Value) -> Self {
        Self {
            write,
            old,
            wanted: new.clone(),
            new,
        }
    }
}

impl Planner<'_> {
    /// Plans updates that may take the claims which the others release. An update that is refused gives up its unavailable claims or
    /// is skipped. It then releases less, so all are planned again; each pass removes at least one claim or one update.
    pub(super) fn reallocate(&mut self, mut updates: Vec<ClaimUpdate>) {
        let (overlay, steps) = (self.overlay.clone(), self.plan.steps.len());
        loop {
            for update in &updates {
                let Write { kind, key, .. } = &update.write;
                let view = self.inputs.view;
                let released = claims::released(view, kind, key, &update.old, &update.new);
                self.overlay.free_claims(released);
            }
            let mut is_settled = true;
            updates.retain_mut(|update| {
                let Err(refusal) = self.write(Action::Update, update.write.clone()) else {
                    return true;
                };
                is_settled = false;
                let retry = self.give_up_unavailable(update, refusal);
                let skip = |refusal: Refusal| {
                    self.note(&update.write.key, Reason::Refused(refusal.status.message))
                };
                retry.map_err(skip).is_ok()
            });
            if is_settled {
                break;
            }
            self.overlay = overlay.clone();
            self.plan.steps.truncate(steps);
        }
        for update in updates {
            self.renew_if_readdressed(&update, steps);
            self.warn_of_lost_claims(&update.write.kind, &update.wanted, &update.write.key);
        }
    }

    /// A cluster IP never changes under one uid, so the Service is replaced within the event. `first` is the first step of the updates.
    fn renew_if_readdressed(&mut self, update: &ClaimUpdate, first: usize) {
        let (inputs, key) = (self.inputs, &update.write.key);
        let [old, new] =
            [&update.old, &update.new].map(|it| types::json::text(&it["spec"]["clusterIP"]));
        if !inputs.sets_stamps || old == new || old.is_empty() || new.is_empty() {
            return;
        }
        let was = self.retained_or_fail(inputs.past.get(key)).flatten();
        let (Some(current), Some(step)) = (
            inputs.view.get(key),
            self.plan.steps[first..]
                .iter_mut()
                .find(|step| step.key == *key),
        ) else {
            return;
        };
        let was = was.filter(|was| {
            was.uid() != current.uid()
                && inputs.since > 0
                && update.wanted["spec"]["clusterIP"] == new
        });
        let (uid, created) = was.map_or_else(
            || {
                (
                    inputs.env.random.uid(),
                    eventstore::Time::from_s(inputs.env.now.s()),
                )
            },
            |was| (was.uid(), was.stamps.created),
        );
        step.set_stamps(uid, created);
        step.replace(current);
    }

    /// Removes the unavailable claims from the update. The write path keeps the live object's in their place, or allocates new ones.
    fn give_up_unavailable(
        &self,
        update: &mut ClaimUpdate,
        refusal: Refusal,
    ) -> Result<(), Refusal> {
        let Write {
            kind,
            key,
            operation: Operation::Update(object),
            ..
        } = &mut update.write
        else {
            return Err(refusal);
        };
        let strategy = kind.strategy.clone();
        let unavailable = claims::unavailable(self.inputs.env, &self.overlay, kind, key, object);
        let before = strategy.claims(object).len();
        strategy.restore().clear_claims(object, &unavailable);
        if strategy.claims(object).len() >= before {
            return Err(refusal);
        }
        update.new = self.prepared(update.write.clone())?;
        // The live object's value may mean something else, such as having no address at all.
        let wants = |object: &Value| strategy.wants(&mut object.clone(), &[false]).len();
        if wants(&update.new) < wants(&update.wanted) {
            Err(refusal)
        } else {
            Ok(())
        }
    }

    /// Warns if the restored object lacks a claim of its `past` version.
    pub(super) fn warn_of_lost_claims(&mut self, kind: &Kind, past: &Value, key: &Key) {
        let had = kind.strategy.claims(past);
        let Some(object) = self.overlay.get(key).filter(|_| !had.is_empty()) else {
            return;
        };
        let has = kind.strategy.claims(&object.to_value());
        let lacks = missing(&had, &has);
        if !lacks.is_empty() {
            let has = missing(&has, &had);
            self.note(key, Reason::OtherClaims { has, lacks });
        }
    }
}

/// The `claims` that are not among `others`, as text.
fn missing(claims: &[Claim], others: &[Claim]) -> String {
    let missing = claims.iter().filter(|claim| !others.contains(claim));
    let missing: Vec<String> = missing.map(Claim::to_string).collect();
    missing.join(" and ")
}
