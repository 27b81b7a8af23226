//! The second stage: the kind's strategy prepares and validates the object, then the validating plugins run.

use super::pending::{Pending, Step};
use super::{Environment, Refusal, Stage};
use crate::{Origin, Overlay};
use eventstore::{Actor, Key};
use kinds::kind::{Checked, Context, Kind};
use kinds::resources::certificates::request;
use kinds::resources::core::{namespace, pod};
use kinds::resources::{client_rules, metadata, strategy};
use serde_json::Value;
use types::error::StatusError;
use types::json::{items, take_from, text};

/// Names tried for a `generateName`, as in Kubernetes.
const GENERATED_NAMES_MAX: usize = 8;

type Update = fn(&Kind, &Value, &mut Value, &Context) -> Checked<Vec<String>>;

impl Pending {
    pub(super) fn validate(&mut self, env: &Environment, cluster: &Overlay) -> Result<(), Refusal> {
        if !self.mutations.is_empty() {
            self.check_weight(env)?;
        }
        let warnings = self
            .prepare(env, cluster)
            .map_err(|error| Stage::Validation.refuses(error))?;
        self.warnings.extend(warnings);
        self.is_validated = true;
        self.run_validating_plugins(env, cluster, false)
    }

    /// Runs the plugins that come before policies and webhooks or, with `is_last`, after them.
    pub(super) fn run_validating_plugins(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
        is_last: bool,
    ) -> Result<(), Refusal> {
        let mut effects = std::mem::take(&mut self.effects);
        let request = self.attributes(env);
        for plugin in env
            .plugins
            .matching(&request)
            .filter(|plugin| plugin.is_last() == is_last)
        {
            let checked = plugin.validate(&request, &self.object, cluster, &mut effects);
            checked.map_err(|error| Stage::Admission.refuses(error))?;
        }
        self.warnings.append(&mut effects.warnings);
        self.effects = effects;
        Ok(())
    }

    fn prepare(&mut self, env: &Environment, cluster: &Overlay) -> Checked<Vec<String>> {
        let level = cluster.base().level;
        let mut context = Context {
            now: env.now.to_string(),
            user: user_name(&env.actor),
            suffix: String::new(),
            level,
            is_restore: env.origin.is_restore(),
            client_rules: (env.origin == Origin::Client).then_some(client_rules::at_level(level)),
        };
        let Some(old) = self.stored.as_ref().map(|stored| &stored.value) else {
            context.suffix = self.free_suffix(env, cluster);
            let warnings = self.prepare_create(env, &context)?;
            self.key.name = text(&self.object["metadata"]["name"]).into();
            // Policies and validating webhooks see the uid that the object will have.
            let is_reviewed = env.dynamic.has_webhooks || env.dynamic.policies.is_some();
            let uid = &self.object["metadata"]["uid"];
            if is_reviewed && uid.is_null() && !env.origin.is_restore() {
                self.object["metadata"]["uid"] = env.random.uid().to_string().into();
            }
            return Ok(warnings);
        };
        let update: Update = match self.step {
            Step::Update if self.subresource == "approval" => request::update_approval,
            Step::Update => pod::update_of(self.subresource).unwrap_or(strategy::update),
            Step::Status => strategy::update_status,
            Step::Finalize => {
                metadata::prepare_update(old, &mut self.object);
                namespace::prepare_finalize(old, &mut self.object);
                return Ok(Vec::new());
            }
            Step::Create | Step::Bind | Step::Delete(_) => return Ok(Vec::new()),
        };
        let error = match update(&self.kind, old, &mut self.object, &context) {
            Err(error) if !matches!(env.origin, Origin::Client | Origin::RestoreCheck) => error,
            result => return result,
        };
        // An object that an earlier release stored may break today's rules. Its status and finalizers must still be writable.
        let unchanged =
            |object: &Value| update(&self.kind, object, &mut object.clone(), &context).err();
        let error = if self.allow_immutable {
            unchanged(&self.object)
        } else {
            Some(error)
        };
        match error {
            Some(error) if !unchanged(old).is_some_and(|known| has_all_causes(&known, &error)) => {
                Err(error)
            }
            _ => Ok(Vec::new()),
        }
    }

    fn prepare_create(&mut self, env: &Environment, context: &Context) -> Checked<Vec<String>> {
        let (kind, object) = (&self.kind, &mut self.object);
        // A controller or a restore may choose the uid, so that the same proposal can refer to it.
        let may_choose = env.origin == Origin::Controller || env.origin.is_restore();
        if kind.strategy.needs_uid() && !(may_choose && object["metadata"]["uid"].is_string()) {
            object["metadata"]["uid"] = env.random.uid().to_string().into();
        }
        if !env.origin.is_restore() {
            return strategy::create(kind, object, context);
        }
        let given = object.clone();
        let warnings = strategy::create(kind, object, context)?;
        take_from(&given["metadata"], &mut object["metadata"], "uid");
        // A generation never goes back under one uid, and a status may name the one that it describes.
        if given["metadata"]["generation"].is_number() {
            take_from(&given["metadata"], &mut object["metadata"], "generation");
        }
        if let Some(status) = kind.strategy.restore().carried_status(&given, &given) {
            object["status"] = status;
        } else if kind.definition.is_some() && !given["status"].is_null() {
            let created = object.clone();
            take_from(&given, object, "status");
            let errors = kind.strategy.validate_status(&created, object);
            if !errors.is_empty() {
                return Err(StatusError::invalid(
                    &kind.group,
                    &kind.kind,
                    &self.key.name,
                    errors,
                ));
            }
        }
        Ok(warnings)
    }

    /// A suffix for `generateName` that gives an unused name, if one is found.
    fn free_suffix(&self, env: &Environment, cluster: &Overlay) -> String {
        let metadata = &self.object["metadata"];
        let is_taken = |suffix: &str| {
            let name = metadata::generated_name(text(&metadata["generateName"]), suffix);
            let key = Key::new(self.key.resource.clone(), self.key.namespace.clone(), name);
            cluster.get(&key).is_some()
        };
        let mut suffix = String::new();
        if text(&metadata["name"]).is_empty() {
            for _ in 0..GENERATED_NAMES_MAX {
                suffix = env.random.suffix();
                if !is_taken(&suffix) {
                    break;
                }
            }
        }
        suffix
    }
}

fn has_all_causes(known: &StatusError, error: &StatusError) -> bool {
    let known = items(&known.details["causes"]);
    let causes = items(&error.details["causes"]);
    !causes.is_empty() && causes.iter().all(|cause| known.contains(cause))
}

fn user_name(actor: &Actor) -> String {
    match actor {
        Actor::User { user, .. } => user.to_string(),
        Actor::Reconciler { name, .. } => format!("system:controller:{name}"),
        Actor::Agent { node, .. } => format!("system:node:{node}"),
        Actor::Server { .. } | Actor::Mirrored(_) => "system:apiserver".to_owned(),
    }
}
