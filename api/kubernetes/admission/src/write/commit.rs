//! The last stage: allocation, and the changes that store, mark or remove the object.

use super::pending::{Pending, Step, Stored};
use super::{Effect, Environment, Refusal, Stage, claims};
use crate::{Origin, Overlay};
use eventstore::{Body, Change, Deletion, Mutation};
use kinds::kind::{Checked, Subresource};
use kinds::patch::managed;
use kinds::resources::strategy;
use serde_json::Value;
use types::deletion::{self, DeleteOptions, Outcome};
use types::error::StatusError;
use types::json::text;

/// The depth limit of a request body is that of a stored object.
const _: () = assert!(encoding::json::MAX_DEPTH == eventstore::json::MAX_DEPTH);

impl Pending {
    /// Decides what happens to the object, and puts its changes first in `effects`.
    pub(super) fn commit(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
    ) -> Result<Effect, Refusal> {
        let stored = self.stored.take();
        let effect = match (self.step.clone(), &stored) {
            (Step::Delete(options), Some(stored)) => self.delete(env, stored, &options),
            (_, Some(stored)) => self.update(env, cluster, stored)?,
            (_, None) => self.create(env, cluster)?,
        };
        if let (Effect::Removed { .. }, Some(stored)) = (effect, &stored) {
            let held = self.kind.strategy.claims(&stored.value);
            claims::release(cluster.base(), &self.key, &held, &mut self.effects);
        }
        self.stored = stored;
        let steps = self
            .steps(env, cluster, effect)
            .map_err(|error| Stage::Validation.refuses(error))?;
        let changes = steps.into_iter().map(|what| Change {
            key: self.key.clone(),
            what,
        });
        self.effects.changes.splice(..0, changes);
        self.effects
            .expectations
            .insert(0, cluster.unchanged(&self.key));
        Ok(effect)
    }

    fn create(&mut self, env: &Environment, cluster: &Overlay) -> Result<Effect, Refusal> {
        if self.has_stray_version {
            return Err(Stage::Precondition.refuses(StatusError::unknown(
                "resourceVersion should not be set on objects to be created",
            )));
        }
        if let Some(existing) = cluster.base().get(&self.key).or(cluster.get(&self.key)) {
            let (group, plural, name) = (&self.kind.group, &self.kind.plural, &self.key.name);
            let generated = self.has_generated_name;
            return Err(Stage::Precondition.refuses(
                match (generated, !existing.is_terminating()) {
                    (true, _) => StatusError::generate_name_conflict(group, plural, name, 1),
                    (false, true) => StatusError::already_exists(group, plural, name),
                    (false, false) => {
                        StatusError::already_exists_and_is_being_deleted(group, plural, name)
                    }
                },
            ));
        }
        self.allocate(env, cluster, None)?;
        if env.origin != Origin::Restore {
            self.check_storable(None)?;
        }
        Ok(Effect::Stored)
    }

    fn update(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
        stored: &Stored,
    ) -> Result<Effect, Refusal> {
        let old = &stored.value;
        let deletion = stored.object.stamps.deletion;
        let is_removed = deletion
            .is_some_and(|deletion| deletion::is_complete(deletion.grace_s, self.is_held()));
        if self.step == Step::Update && !is_removed {
            self.allocate(env, cluster, Some(old))?;
        }
        self.object["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
        drop_empty_metadata(&mut self.object);
        managed::settle_times(old, &mut self.object);
        if is_removed {
            return Ok(Effect::Removed { marked: false });
        }
        if types::json::equal(&self.object, old) && !self.kind.migrates(&stored.object) {
            return Ok(Effect::Unchanged);
        }
        if env.origin != Origin::Restore {
            self.check_storable(Some(old))?;
        }
        Ok(Effect::Stored)
    }

    fn delete(&mut self, env: &Environment, stored: &Stored, options: &DeleteOptions) -> Effect {
        // A namespace waits for its contents, and so has neither a grace period nor a propagation policy.
        let is_container = self.kind.has(Subresource::Finalize);
        let earlier_s = stored.object.stamps.deletion.map(|it| it.grace_s);
        let strategy = &self.kind.strategy;
        if earlier_s.is_none() && strategy.hold_for_contents(&mut self.object, &env.now.to_string())
        {
            return Effect::Marked {
                grace_s: Deletion::WITHOUT_GRACE,
            };
        }
        let finalizers = self.object["metadata"]["finalizers"].clone();
        if !is_container && !earlier_s.is_some_and(|it| deletion::keeps_grace(it, options.grace_s))
        {
            let default = self.kind.default_propagation;
            deletion::set_propagation(&mut self.object, options.propagation, default);
        }
        let outcome = match earlier_s {
            Some(earlier_s) => deletion::repeat(earlier_s, options.grace_s, self.is_held()),
            None => {
                let grace_s = strategy.delete_grace(&self.object, options.grace_s);
                deletion::begin(grace_s, self.is_held())
            }
        };
        if earlier_s.is_none() && outcome != (Outcome::Remove { graceful: false }) {
            strategy::begin_delete(&self.kind, &mut self.object);
        }
        match outcome {
            Outcome::Unchanged if self.object["metadata"]["finalizers"] != finalizers => {
                Effect::Stored
            }
            Outcome::Unchanged => Effect::Unchanged,
            Outcome::Mark { .. } if is_container => Effect::Marked {
                grace_s: Deletion::WITHOUT_GRACE,
            },
            Outcome::Mark { grace_s } => Effect::Marked { grace_s },
            // Controllers and agents remove most pods. They skip the marked version, which would add one per pod to history.
            Outcome::Remove { graceful } => Effect::Removed {
                marked: graceful && matches!(env.origin, Origin::Client | Origin::Restore),
            },
        }
    }

    fn is_held(&self) -> bool {
        deletion::has_finalizers(&self.object, self.kind.has(Subresource::Finalize))
    }

    fn allocate(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
        old: Option<&Value>,
    ) -> Result<(), Refusal> {
        if self.is_foreign {
            return Ok(());
        }
        let allocator = claims::Allocator {
            env,
            cluster,
            kind: &self.kind,
            owner: &self.key,
        };
        let allocated = allocator.allocate(old, &mut self.object, &mut self.effects);
        allocated.map_err(|error| Stage::Allocation.refuses(error))
    }

    /// Refuses an object that could not be read back. An object that an earlier release stored with the same fault may still be
    /// changed, so that its finalizers can be removed. A restore writes only what was stored before.
    fn check_storable(&self, old: Option<&Value>) -> Result<(), Refusal> {
        match eventstore::json::check(&self.object) {
            Err(fault) if old.is_none_or(|old| eventstore::json::check(old) != Err(fault)) => {
                let name = text(&self.object["metadata"]["name"]);
                let why = format!("{} {name:?} cannot be stored: {fault}", self.kind.kind);
                Err(Stage::Validation.refuses(StatusError::bad_request(why)))
            }
            _ => Ok(()),
        }
    }

    /// The object in the storage version.
    fn body(&mut self, env: &Environment, cluster: &Overlay) -> Checked<Body> {
        if let Some(sealed) = self.sealed_body(env, cluster)? {
            return Ok(sealed);
        }
        let body = if self.kind.is_storage() {
            Body::cut(&self.object)
        } else {
            let mut converted = self.kind.to_storage(self.object.clone())?;
            if let Some(stored) = &self.stored {
                let stored = stored.object.to_value();
                self.kind.strategy.keep_unconverted(&stored, &mut converted);
            }
            Body::cut(&converted)
        };
        body.map_err(|error| StatusError::internal(&error.to_string()))
    }

    fn steps(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
        effect: Effect,
    ) -> Checked<Vec<Mutation>> {
        let put = |body, delete_grace_s| Mutation::Put {
            body,
            delete_grace_s,
        };
        let has_chosen_uid =
            self.kind.strategy.needs_uid() || self.object["metadata"]["uid"].is_string();
        Ok(match effect {
            Effect::Unchanged => Vec::new(),
            Effect::Stored if self.stored.is_none() && has_chosen_uid => {
                let uid = text(&self.object["metadata"]["uid"]).parse();
                vec![Mutation::Create {
                    body: self.body(env, cluster)?,
                    uid: uid.map_err(|_| StatusError::internal("the new object has no uid"))?,
                }]
            }
            Effect::Stored => vec![put(self.body(env, cluster)?, None)],
            Effect::Marked { grace_s } => vec![put(self.body(env, cluster)?, Some(grace_s))],
            Effect::Removed { marked: true } => {
                vec![put(self.body(env, cluster)?, Some(0)), Mutation::Remove]
            }
            Effect::Removed { marked: false } => vec![Mutation::Remove],
        })
    }
}

/// Stored metadata has no empty fields, so they must not make an update differ from the stored object.
fn drop_empty_metadata(object: &mut Value) {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return;
    };
    metadata.retain(|_, value| match value {
        Value::Null => false,
        Value::Object(map) => !map.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::String(text) => !text.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    });
}
