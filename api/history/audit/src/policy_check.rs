//! Passes past changes through validating admission policies, each with its user and with the namespace and parameters of its time.
//!
//! History has no connections, refused requests or users' extra fields, and no bodies of the subresources with a kind of their own.

use crate::compare::start_of_range;
use crate::event_json;
use crate::viewer::Viewer;
use admission::dynamic::{Operation, Policies, Request, VALIDATING_BINDINGS, VALIDATING_POLICIES};
use admission::write::{Origin, Overlay};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Body, ChangeRecord, Envelope, Intent, Key, Object, State, View};
use eventstore_disk::{IndexNode, ReadError, Verb};
use kinds::catalog::Catalog;
use protocol::{Consequence, Plan, PlanItem};
use seams::Order;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::error::{StatusError, shortened};
use types::json::text;

/// An answer ends at the first event past either, and says where to go on.
const PAGE_TIME: Duration = Duration::from_secs(10);
const PAGE_ITEMS: usize = 1_000;
const BATCH_BYTES: usize = 64 << 10;

struct Check<'a> {
    call: &'a RequestContext,
    viewer: &'a Viewer,
    catalog: Arc<Catalog>,
    policies: Policies,
    /// The objects of the files. They take the place of stored parameters.
    given: BTreeMap<Key, Arc<Object>>,
    param_resources: BTreeSet<String>,
    /// The parameters and namespaces as of the last event that was read.
    state: State,
    plan: Plan,
}

/// `view` has the objects of the files applied, and `given` names them.
pub async fn run(
    call: &RequestContext,
    viewer: &Viewer,
    view: &View,
    given: &[Key],
    since: &str,
) -> Result<Plan, StatusError> {
    let (from, to) = (
        start_of_range(call, since).await?,
        call.replica().view().revision,
    );
    let catalog = call
        .registry()
        .catalogs()
        .with_deleted()
        .map_err(past_error)?;
    let (chosen, sealer) = (chosen(view, given)?, call.registry().secrets().sealer());
    let param_resources = chosen
        .view()
        .list(VALIDATING_POLICIES, None)
        .filter_map(|policy| {
            let kind = &policy.to_value()["spec"]["paramKind"];
            Some(
                catalog
                    .by_kind(text(&kind["apiVersion"]), text(&kind["kind"]))?
                    .resource(),
            )
        });
    let mut check = Check {
        param_resources: param_resources.collect(),
        policies: Policies::fold(
            chosen.view(),
            &Policies::new(Some(Arc::new(move |key, secret| sealer.open(key, secret)))),
        ),
        given: given
            .iter()
            .filter_map(|key| Some((key.clone(), view.get(key)?.clone())))
            .collect(),
        state: State::default(),
        plan: Plan {
            revision: to,
            ..Plan::default()
        },
        call,
        viewer,
        catalog,
    };
    seams::blocking(|| {
        check.load_params(from)?;
        check.scan(from, to).map_err(past_error)?;
        Ok(check.plan)
    })
}

/// The given policies with their bindings, and the given bindings with their policies. A policy without a binding denies everywhere.
fn chosen(view: &View, given: &[Key]) -> Result<State, StatusError> {
    let mut state = State::default();
    for binding in view.list(VALIDATING_BINDINGS, None) {
        let policy = view.get(&Key::new(
            VALIDATING_POLICIES,
            "",
            text(&binding.to_value()["spec"]["policyName"]),
        ));
        if let Some(policy) =
            policy.filter(|policy| given.contains(&policy.key) || given.contains(&binding.key))
        {
            state.insert_base_object(Object::clone(binding));
            state.insert_base_object(Object::clone(policy));
        }
    }
    for policy in view
        .list(VALIDATING_POLICIES, None)
        .filter(|policy| given.contains(&policy.key))
    {
        if state.view().get(&policy.key).is_none() {
            let key = Key::new(
                VALIDATING_BINDINGS,
                "",
                format!("{} (assumed)", policy.key.name),
            );
            let binding = json!({"metadata": {"name": &*key.name}, "spec": {"policyName": &*policy.key.name, "validationActions": ["Deny"]}});
            let body =
                Body::cut(&binding).map_err(|error| StatusError::internal(&error.to_string()))?;
            state.insert_base_object(Object::stamp(key, &body, policy.stamps, policy.salt));
            state.insert_base_object(Object::clone(policy));
        }
    }
    match state.view().count(VALIDATING_POLICIES) {
        0 => Err(StatusError::bad_request(
            "since needs a ValidatingAdmissionPolicy, or a binding of one, among the files",
        )),
        _ => Ok(state),
    }
}

impl Check<'_> {
    fn load_params(&mut self, at: u64) -> Result<(), StatusError> {
        let mut params = Vec::new();
        for resource in &self.param_resources {
            let all = Key::new(resource, "", "");
            if !self.viewer.sees(&all) || self.viewer.masks(&all) {
                return Err(StatusError::forbidden(
                    "",
                    "",
                    "",
                    &format!(
                        "the policy's parameters need the right to the history of all {resource}"
                    ),
                ));
            }
            self.call
                .registry()
                .access_log()
                .read(&self.call.sender(), [&all], "plan");
            if at > 0 {
                params.extend(Moment::at(self.call.replica().store(), at)?.list(resource, None)?);
            }
        }
        params.iter().for_each(|param| self.insert_past(param));
        for param in self.given.values() {
            self.state.insert_base_object(Object::clone(param));
        }
        Ok(())
    }

    /// Makes a parameter or a namespace known to the policies, whose messages can quote it.
    fn insert_past(&mut self, object: &Object) {
        let mask = self.viewer.removed_values(&object.key);
        let masked = mask.map_or(Ok(None), |it| it.masked_copy(object));
        self.plan.hidden |= !matches!(masked, Ok(None));
        if let Ok(masked) = masked {
            self.state
                .insert_base_object(masked.unwrap_or_else(|| object.clone()));
        }
    }

    fn scan(&mut self, mut done: u64, to: u64) -> Result<(), ReadError> {
        let (store, deadline) = (self.call.replica().store(), Instant::now() + PAGE_TIME);
        while done < to {
            let leaf = store.index_node(0, done + 1)?;
            if leaf.is_some_and(|leaf| {
                !leaf
                    .entries
                    .iter()
                    .any(|entry| self.reads(&entry.group.resource))
            }) {
                done = *IndexNode::range(0, done + 1).end();
                continue;
            }
            let events = store
                .scan_events(None, done + 1..=to, Order::Ascending, BATCH_BYTES)?
                .events;
            done = events.last().map_or(to, |event| event.envelope.last);
            for event in events.iter().map(|event| &event.envelope) {
                for record in event.happened.changes() {
                    self.visit(event, record)?;
                }
                if Instant::now() >= deadline || self.plan.items.len() >= PAGE_ITEMS {
                    self.plan.next = Some(event.last);
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn reads(&self, resource: &str) -> bool {
        let writes = [
            ("", Operation::Create),
            ("", Operation::Update),
            ("", Operation::Delete),
            ("status", Operation::Update),
        ];
        let is_named = self.catalog.by_resource(resource).is_some_and(|kind| {
            writes
                .iter()
                .any(|(part, operation)| self.policies.names(kind, part, *operation))
        });
        is_named || self.param_resources.contains(resource)
    }

    fn visit(&mut self, event: &Envelope, record: &ChangeRecord) -> Result<(), ReadError> {
        self.check(event, record)?;
        if self.param_resources.contains(&*record.key.resource)
            && !self.given.contains_key(&record.key)
        {
            match self.call.replica().store().change_objects(record)?.after {
                Some(param) => self.insert_past(&param),
                None => self.state.remove_base_object(&record.key),
            }
        }
        Ok(())
    }

    fn check(&mut self, event: &Envelope, record: &ChangeRecord) -> Result<(), ReadError> {
        let (key, store) = (&record.key, self.call.replica().store());
        let catalog = self.catalog.clone();
        let request = catalog
            .by_resource(&key.resource)
            .zip(request_of(event, record));
        let Some((kind, (mut subresource, operation))) = request else {
            return Ok(());
        };
        // A controller's event may write the status of one object and the spec of another.
        let may_be_status = operation == Operation::Update && !event.actor.is_user();
        if !(self.policies.names(kind, subresource, operation)
            || (may_be_status && self.policies.names(kind, "status", operation)))
        {
            return Ok(());
        }
        if !self.viewer.sees_change(record) || self.viewer.masks(key) {
            self.plan.hidden = true;
            return Ok(());
        }
        let change = store.change_objects(record)?;
        if operation == Operation::Delete
            && change
                .before
                .as_ref()
                .is_some_and(|before| before.is_terminating())
        {
            return Ok(());
        }
        let (old, object) = self.viewer.open_change(
            change.before.as_deref(),
            change
                .after
                .as_deref()
                .filter(|_| operation != Operation::Delete),
        );
        if may_be_status && old["status"] != object["status"] && old["spec"] == object["spec"] {
            subresource = "status";
        }
        if !self.policies.names(kind, subresource, operation) {
            return Ok(());
        }
        // A policy may judge a mask differently from the value.
        if let Some(mask) = self.viewer.removed_values(key) {
            let mut versions = change.before.iter().chain(&change.after);
            self.plan.hidden |= versions.any(|it| mask.are_in(it));
        }
        if !key.namespace.is_empty()
            && let Some(namespace) =
                store.object_at(&Key::namespace_object(key.namespace.clone()), event.last)?
        {
            self.insert_past(&namespace);
        }
        let mut env = self
            .call
            .registry()
            .environment(Origin::Client, &event.actor);
        let api = self.call.api.clone();
        env.dynamic.authorizer = Some(Arc::new(move |user, asked| {
            apiserver::filters::authorization::decide_now(&api, user, asked)
        }));
        let requester = env.requester_or_actor();
        let request = Request {
            kind,
            subresource,
            operation,
            namespace: &key.namespace,
            name: &key.name,
            object: &object,
            old: &old,
            options: &Value::Null,
            dry_run: false,
            requester: &*requester,
        };
        let mut warnings = Vec::new();
        let refusal = self
            .policies
            .validate(
                &request,
                &Overlay::new(self.state.view().clone()),
                &self.catalog,
                &mut warnings,
            )
            .err();
        let counts = &mut self.plan.counts;
        counts.checked += 1;
        counts.refused += usize::from(refusal.is_some());
        counts.problems = counts.refused;
        let found = refusal
            .map(|error| (Consequence::Refused, error.message))
            .or(warnings
                .pop()
                .map(|warning| (Consequence::Warning, warning)));
        self.plan
            .items
            .extend(found.map(|(consequence, message)| PlanItem {
                consequence,
                key: Some(key.into()),
                owner: None,
                message: shortened(message),
                event: Some(event_json::of_envelope(self.viewer, event)),
            }));
        Ok(())
    }
}

/// The subresource and the operation that admission saw. None if it saw another object than the stored one, or nothing.
fn request_of(event: &Envelope, record: &ChangeRecord) -> Option<(&'static str, Operation)> {
    let is_user = event.actor.is_user();
    match (&event.intent, Verb::of(event, Some(record))) {
        _ if record
            .key
            .resource
            .starts_with(admission::write::CONFIGURATION_GROUP) =>
        {
            None
        }
        (Intent::Scale { .. } | Intent::Evict { .. }, _) if is_user => None,
        (_, Verb::Create) => Some(("", Operation::Create)),
        (_, Verb::Delete) => Some(("", Operation::Delete)),
        (Intent::Bind { .. }, _) => None,
        (Intent::Status, _) => Some(("status", Operation::Update)),
        (_, Verb::Update | Verb::Patch) => Some(("", Operation::Update)),
    }
}
