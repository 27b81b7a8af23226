//! Merges and admits the objects of an atomic apply into one transaction, so that each sees those before it.

use super::documents::Document;
use crate::conversion;
use crate::conversion::webhook::{MAX_ROUNDS, answer_questions, too_many_rounds};
use crate::filters::authorization;
use crate::handlers::{body, review};
use crate::registry::{Answers, Registry, Webhooks};
use crate::request::options::WriteOptions;
use crate::request::{RequestContext, Target};
use admission::write::{Effect, Origin, Overlay, Prepared, Transaction, Write, Written};
use eventstore::{Key, View};
use kinds::catalog::{Catalog, Definitions};
use kinds::kind::Kind;
use kinds::patch::apply::{Apply, apply};
use protocol::{AppliedObject, ApplyEffect};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::access::Access;
use types::definition::DEFINITIONS;
use types::error::{StatusError, shortened};
use types::json::text;
use types::write::Operation;

/// Planning stops at this many refused objects.
pub(super) const MAX_FAILURES: usize = 100;
/// For each object in the answer.
const MAX_WARNINGS: usize = 100;

pub struct Plan {
    pub prepared: Prepared,
    /// The response's entry for each object.
    pub objects: Vec<AppliedObject>,
    /// Of all documents, also the refused ones.
    pub keys: Vec<Key>,
    pub failures: Vec<Failure>,
}

pub struct Failure {
    pub source: String,
    pub error: StatusError,
    pub is_unauthorized: bool,
}

struct Planner<'a> {
    call: &'a RequestContext,
    registry: &'a Registry,
    options: &'a WriteOptions,
    transaction: Transaction<'a>,
    answers: &'a Answers,
    /// With the custom resources that the set itself defines.
    catalog: Arc<Catalog>,
    /// The document that named each object.
    sources: BTreeMap<Key, &'a str>,
    /// Whether the last document was refused by an authorizer.
    is_unauthorized: bool,
}

pub(super) async fn plan(
    call: &RequestContext,
    registry: &Registry,
    options: &WriteOptions,
    view: View,
    documents: &[Document],
    answers: &Answers,
) -> Plan {
    let mut env = registry.environment(Origin::Client, &call.request().actor);
    env.dry_run = options.dry_run;
    env.requester = Some(call.requester.clone());
    answers.pin(&mut env);
    let mut planner = Planner {
        call,
        registry,
        answers,
        options,
        transaction: Transaction::new(&env, Overlay::new(view)),
        catalog: registry.catalogs().refreshed(),
        sources: BTreeMap::new(),
        is_unauthorized: false,
    };
    let (mut objects, mut failures) = (Vec::new(), Vec::new());
    for (index, document) in documents.iter().enumerate() {
        answers.begin_write(index);
        let added = planner.add(document).await;
        let size = planner.transaction.check_size();
        let is_full = size.is_err();
        match size.and(added) {
            Ok(object) => objects.push(object),
            Err(error) => failures.push(Failure {
                source: document.source.clone(),
                error: StatusError::new(
                    error.code,
                    error.reason,
                    shortened(error.message),
                    Value::Null,
                ),
                is_unauthorized: std::mem::take(&mut planner.is_unauthorized),
            }),
        }
        if is_full || failures.len() == MAX_FAILURES {
            break;
        }
    }
    let prepared = planner.transaction.finish();
    Plan {
        prepared,
        objects,
        keys: planner.sources.into_keys().collect(),
        failures,
    }
}

impl<'a> Planner<'a> {
    async fn add(&mut self, document: &'a Document) -> Result<AppliedObject, StatusError> {
        let object = document.object.as_ref().map_err(StatusError::bad_request)?;
        let target = self.target(object)?;
        let key = target.key();
        if let Some(first) = self.sources.insert(key.clone(), &document.source) {
            let (kind, name) = (&target.kind.kind, &target.name);
            return Err(StatusError::bad_request(format!(
                "{kind} {name:?} is already defined at {first}"
            )));
        }
        self.authorize("patch", &target).await?;
        let stored = self.transaction.cluster().get(&key).cloned();
        if stored.is_none() {
            self.authorize("create", &target).await?;
        }
        let secrets = self.registry.secrets();
        let old = match stored {
            Some(stored) => Some(
                conversion::one_to_served(&target.kind, secrets.open(&stored)?)
                    .await?
                    .to_value(),
            ),
            None => None,
        };
        let how = Apply {
            manager: &self.options.manager,
            force: self.call.query.flag("force"),
            subresource: "",
            now: &self.call.replica().now().to_string(),
            validation: self.options.validation,
        };
        let (mut new, mut warnings) = merge(&target.kind, old.as_ref(), object, how).await?;
        body::put_in_namespace(&target, &mut new)?;
        let operation = match old {
            Some(_) => Operation::Update(new),
            None => Operation::Create(new),
        };
        if &*key.resource == "pods" {
            self.create_default_account(&target.namespace).await?;
        }
        let write = Write {
            is_patch: old.is_some(),
            options: review::options(self.call),
            old,
            ..Write::new(&target.kind, key.clone(), operation)
        };
        let written = self.admit(write).await?;
        if &*key.resource == DEFINITIONS && written.effect != Effect::Unchanged {
            self.define(&key)?;
        }
        let result = match (written.effect, written.previous) {
            (Effect::Unchanged, _) => ApplyEffect::Unchanged,
            (_, None) => ApplyEffect::Created,
            (_, Some(_)) => ApplyEffect::Configured,
        };
        warnings.extend(written.warnings);
        warnings.truncate(MAX_WARNINGS);
        Ok(AppliedObject {
            source: document.source.clone(),
            group: target.kind.group.clone(),
            kind: target.kind.kind.clone(),
            namespace: target.namespace,
            name: target.name,
            result,
            warnings,
        })
    }

    /// Each object needs the rights that applying it alone would need.
    async fn authorize(&mut self, verb: &str, target: &Target) -> Result<(), StatusError> {
        let (call, kind) = (self.call, &target.kind);
        let namespace = match kind.resource().as_str() {
            "namespaces" => &target.name,
            _ => &target.namespace,
        };
        let asked = Access {
            version: kind.version().to_owned(),
            ..Access::to(verb, &kind.group, &kind.plural, namespace, &target.name)
        };
        let authorized = authorization::authorize_confirmed(&call.api, &call.user, &asked).await;
        self.is_unauthorized |= authorized.is_err();
        authorized
    }

    fn target(&self, object: &Value) -> Result<Target, StatusError> {
        let required = |path: &str| match object.pointer(path).map_or("", text) {
            "" => Err(StatusError::bad_request(format!(
                "{} is not set",
                path[1..].replace('/', ".")
            ))),
            value => Ok(value),
        };
        let (api_version, kind) = (required("/apiVersion")?, required("/kind")?);
        let found = self.catalog.by_kind(api_version, kind);
        let found = found.filter(|found| found.allows("patch")).ok_or_else(|| {
            StatusError::bad_request(format!(
                "no matches for kind {kind:?} in version {api_version:?} that can be applied"
            ))
        })?;
        let namespaces = [
            text(&object["metadata"]["namespace"]),
            self.call.query.text("namespace"),
            "default",
        ];
        let namespace = namespaces
            .into_iter()
            .find(|namespace| found.namespaced && !namespace.is_empty());
        Ok(Target {
            kind: self
                .registry
                .converting(found, Some(self.call.deadline), false),
            namespace: namespace.unwrap_or_default().to_owned(),
            name: required("/metadata/name")?.to_owned(),
        })
    }

    async fn admit(&mut self, write: Write) -> Result<Written, StatusError> {
        let webhooks = Webhooks::Call {
            deadline: self.call.deadline,
        };
        let written = self
            .registry
            .admit(&mut self.transaction, write, webhooks, self.answers)
            .await;
        let written = written.map_err(|mut refusal| {
            refusal.tell(&*self.call.requester);
            *refusal.status
        })?;
        Ok(written.expect("a write is deferred only when webhooks are not called"))
    }

    /// A pod needs its namespace's default ServiceAccount, which the controller cannot have created in a namespace of this set.
    async fn create_default_account(&mut self, namespace: &str) -> Result<(), StatusError> {
        let key = Key::new("serviceaccounts", namespace, "default");
        if self.transaction.cluster().get(&key).is_none() {
            let account = json!({"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": "default", "namespace": namespace}});
            self.admit(self.registry.resolve(key, Operation::Create(account))?)
                .await?;
        }
        Ok(())
    }

    /// Makes the kind of a definition that was just admitted available to the objects after it.
    fn define(&mut self, key: &Key) -> Result<(), StatusError> {
        let object = Vec::from_iter(self.transaction.cluster().get(key).cloned());
        let definitions = Definitions::fold(&object, &[]);
        for kind in definitions.all() {
            self.catalog = Arc::new(replacing(&self.catalog, kind)?);
        }
        Ok(())
    }
}

/// Merges again while the conversion webhook has to be asked for the versions that other managers used.
async fn merge(
    kind: &Kind,
    old: Option<&Value>,
    object: &Value,
    how: Apply<'_>,
) -> Result<(Value, Vec<String>), StatusError> {
    let body = object.to_string();
    for _ in 0..MAX_ROUNDS {
        let merged = apply(kind, old, body.as_bytes(), how);
        if !answer_questions(kind).await {
            return merged;
        }
    }
    Err(too_many_rounds())
}

/// Fails on a name conflict, because the definition would never be established and its objects could not be read.
fn replacing(catalog: &Catalog, kind: &Kind) -> Result<Catalog, StatusError> {
    let without = catalog.without_resource(&kind.resource());
    let with = without
        .as_ref()
        .unwrap_or(catalog)
        .with_resource((**kind).clone());
    with.map_err(|error| StatusError::bad_request(error.to_string()))
}
