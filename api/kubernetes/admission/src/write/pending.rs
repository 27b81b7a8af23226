//! A write between two stages, and the first stage: preconditions, defaults, managed fields and mutating plugins.

use super::mutations::Mutation;
use super::{Environment, Refusal, RequestOptions, Stage, Write, preconditions};
use crate::{Attributes, Effects, Origin, Overlay, Verb};
use encoding::weight;
use eventstore::{Key, Object};
use kinds::kind::{Checked, Kind};
use kinds::patch::managed;
use kinds::patch::typed::quantities;
use schema::defaults;
use serde_json::Value;
use std::sync::Arc;
use types::deletion::DeleteOptions;
use types::error::StatusError;
use types::write::Operation;

/// A write that has begun and is not committed yet.
pub struct Pending {
    pub(super) kind: Kind,
    pub(super) key: Key,
    pub(super) step: Step,
    pub(super) subresource: &'static str,
    /// The object as it should become. For a deletion, the stored object.
    pub(super) object: Value,
    pub(super) stored: Option<Stored>,
    pub(super) effects: Effects,
    pub(super) warnings: Vec<String>,
    pub(super) allow_immutable: bool,
    pub(super) has_generated_name: bool,
    /// An `Operation::Record`.
    pub(super) is_optional: bool,
    pub(super) options: RequestOptions,
    pub(super) skips_review: bool,
    /// The mutating stages are over.
    pub(super) is_validated: bool,
    pub(super) has_stray_version: bool,
    /// Another cluster validates the object, and allocates for it.
    pub(super) is_foreign: bool,
    /// What policies and webhooks have changed, in order.
    pub(super) mutations: Vec<Mutation>,
}

/// The version that a write replaces.
pub(super) struct Stored {
    pub object: Arc<Object>,
    /// In the request's version.
    pub value: Value,
}

/// An operation without its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Create,
    Update,
    Status,
    Bind,
    Finalize,
    Delete(DeleteOptions),
}

impl Pending {
    pub(super) fn begin(
        env: &Environment,
        cluster: &Overlay,
        write: Write,
        current: Option<&Arc<Object>>,
    ) -> Result<Self, Refusal> {
        let (manager, is_patch) = (write.manager.clone(), write.is_patch);
        let mut pending =
            Self::new(write, current).map_err(|error| Stage::Precondition.refuses(error))?;
        let opened = pending.open(env);
        opened.map_err(|error| Stage::Precondition.refuses(error))?;
        // Other writers update an object by editing the stored one, which has its defaults.
        let from_outside = match pending.step {
            Step::Create => !env.origin.is_restore(),
            Step::Update | Step::Status | Step::Finalize => {
                env.origin == Origin::Client && pending.subresource != "scale"
            }
            Step::Bind | Step::Delete(_) => false,
        };
        if from_outside {
            pending.apply_defaults();
        }
        preconditions::check(&pending, is_patch)
            .map_err(|error| Stage::Precondition.refuses(error))?;
        if let Some(manager) = manager {
            pending.check_weight(env)?;
            let old = pending.stored.as_ref().map(|stored| &stored.value);
            let now = env.now.to_string();
            managed::update(
                &pending.kind,
                old,
                &mut pending.object,
                &manager,
                pending.subresource,
                &now,
            );
        }
        pending.mutate(env, cluster)?;
        pending.check_weight(env)?;
        Ok(pending)
    }

    /// Refuses an object that takes too much memory. One that is already stored can still get its status, shrink, and be restored.
    pub(super) fn check_weight(&self, env: &Environment) -> Result<(), Refusal> {
        let is_limited =
            env.origin == Origin::Client || (self.step == Step::Create && !env.origin.is_restore());
        if !is_limited {
            return Ok(());
        }
        let own = weight::of(&self.object);
        let grows = |stored: &Stored| own > weight::of(&stored.value);
        let checked = match (weight::Budget::default().charge(own), &env.requester) {
            (Err(why), _) if self.stored.as_ref().is_none_or(grows) => Err(StatusError::too_large(
                &format!("{} {:?} has {why}", self.kind.kind, self.key.name),
            )),
            (_, Some(requester)) => requester.hold(own),
            (_, None) => Ok(()),
        };
        checked.map_err(|error| Stage::Validation.refuses(error))
    }

    /// Runs the mutating plugins.
    pub(super) fn mutate(&mut self, env: &Environment, cluster: &Overlay) -> Result<(), Refusal> {
        if env.origin.is_restore() || matches!(self.step, Step::Delete(_)) {
            return Ok(());
        }
        let mut object = self.object.take();
        let request = self.attributes(env);
        for plugin in env.plugins.matching(&request) {
            let mutated = plugin.mutate(&request, &mut object, cluster);
            mutated.map_err(|error| Stage::Admission.refuses(error))?;
        }
        self.object = object;
        Ok(())
    }

    fn new(write: Write, current: Option<&Arc<Object>>) -> Checked<Self> {
        let Write { kind, key, .. } = write;
        let subresource = match write.part {
            Some(part) => part.name(),
            None => write.operation.subresource(),
        };
        let is_optional = matches!(write.operation, Operation::Record(_));
        let (step, object) = match write.operation {
            Operation::Create(object) => (Step::Create, Some(object)),
            Operation::Record(object) if current.is_none() => (Step::Create, Some(object)),
            Operation::Update(object) | Operation::Scale(object) | Operation::Record(object) => {
                (Step::Update, Some(object))
            }
            Operation::Status(object) => (Step::Status, Some(object)),
            Operation::Bind(object) => (Step::Bind, Some(object)),
            Operation::Finalize(object) => (Step::Finalize, Some(object)),
            Operation::Migrate => (Step::Update, None),
            Operation::Delete(options) => (Step::Delete(options), None),
        };
        let stored = match (&step, current) {
            (Step::Create, _) => None,
            (_, None) => return Err(StatusError::not_found(&kind.group, &kind.plural, &key.name)),
            (_, Some(object)) => Some(Stored {
                object: object.clone(),
                value: write
                    .old
                    .map_or_else(|| kind.from_storage(object.to_value()), Ok)?,
            }),
        };
        let old = || stored.as_ref().map(|stored| stored.value.clone());
        Ok(Self {
            object: object.or_else(old).unwrap_or_default(),
            has_generated_name: key.name.is_empty(),
            is_validated: false,
            kind,
            key,
            step,
            subresource,
            stored,
            effects: Effects {
                expectations: write.expectations,
                ..Effects::default()
            },
            warnings: Vec::new(),
            allow_immutable: write.allow_immutable,
            is_optional,
            options: write.options,
            skips_review: write.skips_review,
            has_stray_version: write.has_stray_version,
            mutations: Vec::new(),
            is_foreign: false,
        })
    }

    pub fn attributes<'a>(&'a self, env: &'a Environment) -> Attributes<'a> {
        Attributes {
            kind: &self.kind,
            key: &self.key,
            verb: match self.step {
                Step::Create => Verb::Create,
                Step::Update | Step::Status | Step::Bind | Step::Finalize => Verb::Update,
                Step::Delete(_) => Verb::Delete,
            },
            subresource: self.subresource,
            old: self.stored.as_ref().map(|stored| &stored.value),
            origin: env.origin,
            actor: &env.actor,
            requester: env.requester.as_deref(),
            dry_run: env.dry_run,
            random: &env.random,
        }
    }

    /// The object as it stands. For a deletion, the stored object.
    pub fn object(&self) -> &Value {
        &self.object
    }

    pub fn warn(&mut self, warnings: Vec<String>) {
        self.warnings.extend(warnings);
    }

    pub(super) fn apply_defaults(&mut self) {
        defaults::default(self.kind.schema(), &mut self.object);
        self.kind.strategy.default(&mut self.object);
        if let Some(stored) = &self.stored {
            quantities::keep_spelling(self.kind.schema(), &stored.value, &mut self.object);
        }
    }
}
