//! The past written forward: which steps make desired state what it was at a moment.
//!
//! A plan is made from one view, and made again after its steps it holds the rest: what is owned waits for its owner, whose new uid
//! is the log's to give. A living object keeps its uid, its status and where it runs; one that vanished comes back under a new uid and without
//! status; what came since goes as a delete would take it. What has a controller is left to it, and what is observed is left to whoever
//! observes it. An object that has another's name becomes what that was, unless that takes what may not change of a living one.

use super::desired::{as_new, drop_empty, forget_claims, take_desired};
use super::new_cluster::plan::{has_ended, is_owned};
use super::owners::{self, has_controller};
use super::reallocate;
use crate::audit::diff::{full_diff, without_noise};
use apiserver::handlers::delete::{self, DeleteOptions};
use apiserver::registry::namespaces::NAMESPACES;
use apiserver::registry::read_at::Moment;
use apiserver::registry::service_ips::{self, Hands};
use apiserver::registry::write;
use apiserver::request::{RequestContext, Target};
use eventstore::{Change, Expectation, Expected, Intent, Key, Object, View, What, encode};
use kinds::error::StatusError;
use kinds::kind::{Kind, Nature};
use kinds::resources::strategy;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Objects that a plan looks at on either side.
const OBJECTS_MAX: usize = 200_000;
/// Of differences that an answer shows; behind it steps are named without theirs.
const SHOWN_BYTES: usize = 16 << 20;

/// What is restored: all, a namespace with what is in it, or one object.
pub(super) struct Scope {
    pub namespace: Option<String>,
    pub object: Option<(Kind, Key)>,
}

/// One object's way back.
pub struct Step {
    pub key: Key,
    pub change: &'static str,
    pub diff: Vec<Value>,
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
    /// It gives back what another step takes, or the other way round: all that do go in one event.
    pub exchanges: bool,
}

impl Step {
    pub fn bytes(&self) -> usize {
        encode(&self.changes).len()
    }
}

/// What can't be brought back now, and why.
pub(super) struct Left {
    pub key: Key,
    pub why: String,
}

#[derive(Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    pub left: Vec<Left>,
    /// What waits for its owner, or for what another holds. With no steps left that might bring it, it is left too.
    pub waiting: Vec<Left>,
}

struct Planner<'a> {
    call: &'a RequestContext,
    view: &'a View,
    then: &'a Moment,
    scope: &'a Scope,
    restored: &'a BTreeSet<Key>,
    plan: Plan,
    /// The namespaces that this plan makes.
    namespaces: BTreeSet<Key>,
    /// Who holds which addresses and ports, with what this plan does to it.
    hands: Hands<'a>,
}

/// A living object, and as it is to be.
struct Update {
    key: Key,
    revision: u64,
    now: Value,
    new: Value,
}

/// `restored`: what an earlier plan has put back, and whoever changed it again has the last word on, a controller for one.
pub(super) fn plan(
    call: &RequestContext,
    view: &View,
    then: &Moment,
    scope: &Scope,
    restored: &BTreeSet<Key>,
) -> Result<Plan, StatusError> {
    let mut planner = Planner {
        call,
        view,
        then,
        scope,
        restored,
        plan: Plan::default(),
        namespaces: BTreeSet::new(),
        hands: Hands::of(view),
    };
    // Namespaces first, for others live in them.
    let (first, rest): (Vec<_>, Vec<_>) = call
        .catalog
        .stored()
        .filter(|kind| kind.nature == Nature::Desired)
        .partition(|kind| &*kind.resource() == "namespaces");
    for kind in first.into_iter().chain(rest) {
        planner.kind(kind)?;
    }
    let mut plan = planner.plan;
    reallocate::mark(&mut plan);
    // What goes, last.
    plan.steps.sort_by_key(|step| match step.change {
        _ if step.exchanges => 1,
        "deleted" => 3,
        _ if &*step.key.resource == "namespaces" => 0,
        _ => 2,
    });
    Ok(plan)
}

impl Planner<'_> {
    fn kind(&mut self, kind: &Kind) -> Result<(), StatusError> {
        let mut before = objects(self.then, kind, self.scope)?;
        let mut now = objects(&Moment::now(self.view.clone()), kind, self.scope)?;
        // What was being deleted then, nobody wanted any more.
        before.retain(|key, past| past.living() && !self.restored.contains(key));
        now.retain(|key, _| !self.restored.contains(key));
        let first = self.plan.steps.len();
        let mut exchanging = Vec::new();
        for (key, current) in now {
            let Some(past) = before.remove(&key) else {
                self.remove(kind, &key, &current)?;
                continue;
            };
            let Some(update) = self.desired(kind, &key, &past, &current) else {
                continue;
            };
            let claims = |object| kind.strategy.claims(object);
            if claims(&update.now) != claims(&update.new) {
                exchanging.push(update);
                continue;
            }
            match self.update(kind, &update) {
                Ok(step) => self.plan.steps.push(step),
                Err(error) => self.left(&key, &error.message),
            }
        }
        self.exchange(kind, first, exchanging);
        for (key, past) in before {
            self.create(kind, &key, &past)?;
        }
        Ok(())
    }

    /// Updates by which addresses and ports change hands: what one gives back, or what goes since the step `first`, another may take. Who
    /// can't have what it had stays as it is, and gives nothing back.
    fn exchange(&mut self, kind: &Kind, first: usize, mut updates: Vec<Update>) {
        let gone = self.plan.steps[first..].iter().flat_map(reallocate::given);
        let gone: BTreeSet<Key> = gone.cloned().collect();
        loop {
            let given = updates.iter().flat_map(|update| {
                let Update { key, now, new, .. } = update;
                self.hands.given_by(kind, key, now, new)
            });
            self.hands.given = given.chain(gone.iter().cloned()).collect();
            self.hands.taken.clear();
            let count = updates.len();
            let (mut steps, mut stay) = (Vec::new(), Vec::new());
            for update in updates {
                match self.update(kind, &update) {
                    Ok(step) => {
                        self.hands.taken.extend(reallocate::taken(&step).cloned());
                        steps.push(step);
                        stay.push(update);
                    }
                    Err(error) => self.plan.waiting.push(Left {
                        key: update.key,
                        why: error.message,
                    }),
                }
            }
            if stay.len() == count {
                self.plan.steps.extend(steps);
                return;
            }
            updates = stay;
        }
    }

    /// An object as it was, in what is there now; None: nothing is to be done to it, or nothing can be.
    fn desired(
        &mut self,
        kind: &Kind,
        key: &Key,
        past: &Arc<Object>,
        current: &Arc<Object>,
    ) -> Option<Update> {
        let (then, now) = (past.to_value(), current.to_value());
        if has_controller(&now) || has_controller(&then) {
            self.controlled(key);
            return None;
        }
        let mut new = now.clone();
        take_desired(kind, &then, &now, &mut new);
        new["metadata"]["ownerReferences"] = self.owners(key, &then)?;
        drop_empty(&mut new["metadata"]);
        if new == now {
            return None;
        }
        if !current.living() {
            self.left(
                key,
                "the object is being deleted; restore again after it is gone",
            );
            return None;
        }
        let context = self.call.context();
        // What may not change does change here, of the same object: it was so already, and was valid then. The strategy has counted the
        // generation.
        let refused = strategy::update(kind, &now, &mut new, &context).is_err();
        // Not of another that has its name now: its containers would go on with what they were started with, and its pods be nobody's under a
        // selector that is not theirs. Services are different: what may not change of them is the address, and a restore exchanges those.
        let another = past.uid() != current.uid() && &*kind.resource() != "services";
        if refused && another {
            self.left(
                key,
                "a different object now has this name and its immutable fields differ; delete it, then restore again",
            );
            return None;
        }
        new["metadata"]["managedFields"] = then["metadata"]["managedFields"].clone();
        drop_empty(&mut new["metadata"]);
        Some(Update {
            key: key.clone(),
            revision: current.revision(),
            now,
            new,
        })
    }

    fn update(&self, kind: &Kind, update: &Update) -> Result<Step, StatusError> {
        let Update {
            key, revision, now, ..
        } = update;
        let (mut new, old) = (update.new.clone(), Some(now));
        let hands = &self.hands;
        let claims =
            service_ips::allocate_among(self.call, hands, kind, key, old, &mut new, false)?;
        let mut step = Step {
            key: key.clone(),
            change: "updated",
            diff: full_diff(now, &new),
            expectations: vec![write::expect(key.clone(), Expected::Revision(*revision))],
            changes: vec![put(key, &new)?],
            exchanges: false,
        };
        claims.join(&mut step.expectations, &mut step.changes);
        Ok(step)
    }

    fn create(&mut self, kind: &Kind, key: &Key, past: &Arc<Object>) -> Result<(), StatusError> {
        let mut new = past.to_value();
        if has_controller(&new) {
            self.controlled(key);
            return Ok(());
        }
        if has_ended(past, &new) {
            if self.scope.object.is_some() {
                self.left(
                    key,
                    "the object had completed, and would run again if re-created",
                );
            }
            return Ok(());
        }
        let Some(owners) = self.owners(key, &new) else {
            return Ok(());
        };
        // Without an owner it would stay for good.
        if is_owned(&new) && owners.as_array().is_some_and(Vec::is_empty) {
            if self.scope.object.is_some() {
                self.left(
                    key,
                    "all of its owners are gone, and none of them is restored",
                );
            }
            return Ok(());
        }
        new["metadata"]["ownerReferences"] = owners;
        let mut expectations = vec![write::expect(key.clone(), Expected::Absent)];
        if !key.namespace.is_empty() {
            let namespace = Key::namespace_object(key.namespace.clone());
            match self.view.get(&namespace) {
                Some(there) if there.living() => {
                    expectations.push(write::expect(namespace, Expected::Living));
                }
                Some(_) => {
                    self.left(key, "its namespace is being deleted");
                    return Ok(());
                }
                // It is made in the same event, before this; or in an earlier one, and then it has to live.
                None if self.namespaces.contains(&namespace) => {
                    expectations.push(write::expect(namespace, Expected::Absent));
                }
                None => {
                    self.left(
                        key,
                        "its namespace does not exist; restore or create the namespace first",
                    );
                    return Ok(());
                }
            }
        }
        as_new(kind, &mut new);
        let context = self.call.context();
        let managed = new["metadata"]["managedFields"].take();
        let _ = strategy::create(kind, &mut new, &context);
        new["metadata"]["managedFields"] = managed;
        drop_empty(&mut new["metadata"]);
        let allocate = |new: &mut Value| {
            service_ips::allocate_among(self.call, &self.hands, kind, key, None, new, false)
        };
        let claims = allocate(&mut new).or_else(|_| {
            // Somebody else has what it held: it gets others.
            forget_claims(&mut new);
            allocate(&mut new)
        });
        let claims = match claims {
            Ok(claims) => claims,
            Err(error) => {
                self.left(key, &error.message);
                return Ok(());
            }
        };
        let mut step = Step {
            key: key.clone(),
            change: "created",
            diff: full_diff(&without_noise(&Value::Null), &without_noise(&new)),
            expectations,
            changes: vec![put(key, &new)?],
            exchanges: false,
        };
        claims.join(&mut step.expectations, &mut step.changes);
        self.hands.taken.extend(reallocate::taken(&step).cloned());
        if &*key.resource == "namespaces" {
            self.namespaces.insert(key.clone());
        }
        self.plan.steps.push(step);
        Ok(())
    }

    fn remove(&mut self, kind: &Kind, key: &Key, current: &Arc<Object>) -> Result<(), StatusError> {
        let namespace = Key::namespace_object(key.namespace.clone());
        let goes_with_namespace = !key.namespace.is_empty()
            && !self
                .view
                .get(&namespace)
                .is_some_and(|there| there.living());
        if !current.living() || goes_with_namespace {
            return Ok(());
        }
        if has_controller(&current.to_value()) {
            self.controlled(key);
            return Ok(());
        }
        // They would be made again at once, and what is in them be gone.
        if &*key.resource == "namespaces" && NAMESPACES.contains(&key.name.as_str()) {
            if self.scope.object.is_some() {
                self.left(
                    key,
                    "the object is built in, and a restore never deletes it",
                );
            }
            return Ok(());
        }
        let target = Target {
            kind: kind.clone(),
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
        };
        let options = DeleteOptions::default();
        // The intent is the restore's own, of the whole.
        let intent = Intent::DeleteCollection;
        let Some(draft) = delete::draft(self.view, &target, current, &options, intent)? else {
            return Ok(());
        };
        let eventstore::Act::Objects(changes) = draft.act else {
            return Ok(());
        };
        self.plan.steps.push(Step {
            key: key.clone(),
            change: "deleted",
            diff: full_diff(
                &without_noise(&current.to_value()),
                &without_noise(&Value::Null),
            ),
            expectations: draft.expectations,
            changes,
            exchanges: false,
        });
        Ok(())
    }

    /// Who owned it then, as they are now; None: one of them has to come back first, and it waits.
    fn owners(&mut self, key: &Key, then: &Value) -> Option<Value> {
        let mut missing = None;
        let comes = |(kind, key, _): owners::Then| {
            let comes = kind.nature == Nature::Desired
                && matches!(self.then.get(key), Ok(Some(owner)) if owner.living() && !has_ended(&owner, &owner.to_value()));
            if comes {
                missing = Some(key.clone());
            }
            comes
        };
        let owners = owners::references(&self.call.catalog, then, self.view, |_| true, comes);
        if let (None, Some(owner)) = (&owners, missing) {
            self.plan.waiting.push(Left {
                key: key.clone(),
                why: format!(
                    "its owner {owner} does not exist; restore the owner, then restore again"
                ),
            });
        }
        owners.map(Value::Array)
    }

    /// Its controller sees to it, which goes without saying unless it is the one object that was asked for.
    fn controlled(&mut self, key: &Key) {
        if self.scope.object.is_some() {
            self.left(
                key,
                "the object is managed by a controller; restore its owner instead",
            );
        }
    }

    fn left(&mut self, key: &Key, why: &str) {
        self.plan.left.push(Left {
            key: key.clone(),
            why: why.to_owned(),
        });
    }
}

/// A kind's objects at a moment, as far as the scope has them.
fn objects(
    moment: &Moment,
    kind: &Kind,
    scope: &Scope,
) -> Result<BTreeMap<Key, Arc<Object>>, StatusError> {
    let resource = kind.resource();
    let one = |key: &Key| -> Result<BTreeMap<Key, Arc<Object>>, StatusError> {
        let found = moment.get(key)?;
        Ok(found
            .map(|object| (key.clone(), object))
            .into_iter()
            .collect())
    };
    if let Some((of, key)) = &scope.object {
        return if of.resource() == resource {
            one(key)
        } else {
            Ok(BTreeMap::new())
        };
    }
    if let Some(namespace) = &scope.namespace {
        if resource == "namespaces" {
            return one(&Key::namespace_object(namespace.as_str()));
        }
        if !kind.namespaced {
            return Ok(BTreeMap::new());
        }
    }
    let chunk = moment.chunk(&resource, scope.namespace.as_deref(), None, OBJECTS_MAX)?;
    if chunk.more {
        return Err(StatusError::bad_request(format!(
            "there are more than {OBJECTS_MAX} {resource}; restore one namespace at a time"
        )));
    }
    let objects = chunk.objects.into_iter();
    Ok(objects.map(|object| (object.key.clone(), object)).collect())
}

fn put(key: &Key, object: &Value) -> Result<Change, StatusError> {
    Ok(Change {
        key: key.clone(),
        what: What::Put {
            body: write::cut(object)?,
            delete_grace_s: None,
        },
    })
}

/// Steps as people read them.
#[derive(Default)]
pub struct Shown {
    pub items: Vec<Value>,
    /// Of all differences.
    bytes: usize,
}

impl Shown {
    pub fn extend(&mut self, steps: &[Step]) {
        for step in steps {
            self.push(&step.key, step.change, &step.diff);
        }
    }

    pub fn push(&mut self, key: &Key, change: &str, diff: &[Value]) {
        let mut item = Map::new();
        item.insert(
            "key".into(),
            json!({"resource": &*key.resource, "namespace": &*key.namespace, "name": &*key.name}),
        );
        item.insert("change".into(), json!(change));
        self.bytes += json!(diff).to_string().len();
        if self.bytes <= SHOWN_BYTES {
            item.insert("diff".into(), json!(diff));
        } else {
            item.insert("diff".into(), json!([]));
            item.insert("diffLeftOut".into(), json!(true));
        }
        self.items.push(Value::Object(item));
    }
}
