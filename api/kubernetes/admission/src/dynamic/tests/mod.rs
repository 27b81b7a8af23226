//! Matching and policies against a set of stored objects.

mod matching;
mod mutating;
mod validating;

use super::*;
use crate::Overlay;
use crate::fake_requester::FakeRequester;
use eventstore::{Body, Key, Object, Salt, Stamps, State, Time, View};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use kinds::testing::example;
use kinds::testing::{patched, yaml};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ANY: &str = "{apiGroups: ['*'], apiVersions: ['*'], operations: ['*'], resources: ['*/*']}";

struct Cluster {
    objects: BTreeMap<Key, Value>,
    catalog: Catalog,
    requester: FakeRequester,
}

impl Cluster {
    /// Has the namespaces `shop`, with the label `tier: prod`, and `lab`, and serves Widgets.
    fn new() -> Self {
        let mut cluster = Self {
            objects: BTreeMap::new(),
            catalog: Catalog::builtin()
                .with_resource(example::widgets())
                .unwrap(),
            requester: FakeRequester::new("ann", "ops", &[]),
        };
        cluster.store(
            "namespaces",
            "",
            "shop",
            "{metadata: {labels: {tier: prod}}}",
        );
        cluster.store("namespaces", "", "lab", "{}");
        cluster
    }

    fn store(&mut self, resource: &str, namespace: &str, name: &str, fields: &str) {
        let object = patched(&json!({"metadata": {"name": name}}), fields);
        self.objects
            .insert(Key::new(resource, namespace, name), object);
    }

    /// The policy `p`, which matches everything, and its binding `b`. The arguments patch their specs.
    fn with_policy(resources: [&str; 2], policy: &Value, binding: &str) -> Self {
        let mut cluster = Self::new();
        let any = yaml(&format!("{{matchConstraints: {{resourceRules: [{ANY}]}}}}"));
        let own = yaml("{policyName: p, validationActions: [Deny]}");
        let specs = [patched(&any, &policy.to_string()), patched(&own, binding)];
        for ((resource, name), spec) in resources.into_iter().zip(["p", "b"]).zip(specs) {
            cluster.store(resource, "", name, &json!({"spec": spec}).to_string());
        }
        cluster
    }

    fn view(&self) -> View {
        let stamps = Stamps {
            uid: Default::default(),
            revision: 1,
            created: Time::from_s(1),
            deletion: None,
        };
        let objects = self.objects.iter().map(|(key, object)| {
            let body = Body::cut(object).unwrap();
            Object::stamp(key.clone(), &body, stamps, Salt::default())
        });
        let state = State::restore(View::default(), objects, [], [], Default::default());
        state.view().clone()
    }

    fn overlay(&self) -> Overlay {
        Overlay::new(self.view())
    }

    fn policies(&self) -> Policies {
        Policies::fold(&self.view(), &Policies::default())
    }

    /// The creation of `a`, in `shop` if the kind has namespaces.
    fn create<'a>(&'a self, kind: &'a Kind, object: &'a Value) -> Request<'a> {
        Request {
            kind,
            subresource: "",
            operation: Operation::Create,
            namespace: if kind.namespaced { "shop" } else { "" },
            name: "a",
            object,
            old: &Value::Null,
            options: &Value::Null,
            dry_run: false,
            requester: &self.requester,
        }
    }
}

#[test]
fn a_policy_is_compiled_once_for_each_spec_and_only_if_it_is_bound() {
    let resources = [VALIDATING_POLICIES, VALIDATING_BINDINGS];
    let mut cluster = Cluster::with_policy(resources, &json!({}), "{}");
    let first = cluster.policies();
    let key = Key::new(VALIDATING_POLICIES, "", "p");
    let mut refold = |patch: &str| {
        let changed = patched(&cluster.objects[&key], patch);
        cluster.objects.insert(key.clone(), changed);
        Policies::fold(&cluster.view(), &first)
            .shared_with(&first)
            .len()
    };
    assert_eq!(refold("{status: {observedGeneration: 1}}"), 1);
    assert_eq!(refold("{spec: {failurePolicy: Ignore}}"), 0);

    assert!(first.names(&example::builtin("pods"), "", Operation::Create));
    cluster.store(VALIDATING_BINDINGS, "", "b", "{spec: {policyName: other}}");
    assert!(cluster.policies().is_empty());
}

#[test]
fn type_checking_warns_of_what_the_schemas_rule_out() {
    let catalog = Cluster::new().catalog;
    let policy = yaml(
        "{metadata: {generation: 2}, status: {observedGeneration: 1}, spec: {
            paramKind: {apiVersion: v1, kind: ConfigMap},
            matchConstraints: {resourceRules: [
                {apiGroups: [apps, example.com], apiVersions: [v1, v2], resources: [deployments, widgets, '*', replicasets/scale]},
                {apiGroups: ['*'], apiVersions: [v1], resources: [pods]}]},
            variables: [{name: count, expression: 'object.metadata.generation'}],
            validations: [
                {expression: 'object.metadata.name != params.data.name'},
                {expression: 'object.spec.replicas > 1', messageExpression: \"'is ' + variables.count\"}]}}",
    );
    let status = checked_status(&policy, &catalog).unwrap();
    let warnings = status["typeChecking"]["expressionWarnings"]
        .as_array()
        .unwrap();
    assert_eq!(
        (&status["observedGeneration"], warnings.len()),
        (&json!(2), 2)
    );
    assert_eq!(
        warnings[0],
        json!({
            "fieldRef": "spec.validations[1].expression",
            "warning": "example.com/v1, Kind=Widget: ERROR: <input>:1:12: undefined field 'replicas'\n | object.spec.replicas > 1\n | ...........^\n",
        })
    );
    let overloads = warnings[1]["warning"].as_str().unwrap();
    assert_eq!(
        overloads
            .matches("'_+_' applied to '(string, int)'")
            .count(),
        3
    );

    let recursive = patched(
        &policy,
        "{spec: {validations: [{expression: \"object.spec.versions.all(v, v.schema.openAPIV3Schema.not.type == '')\"}], matchConstraints: {resourceRules: [
            {apiGroups: [apiextensions.k8s.io], apiVersions: [v1], resources: [customresourcedefinitions]}]}}}",
    );
    assert_eq!(
        checked_status(&recursive, &catalog).unwrap()["typeChecking"],
        json!({})
    );
    let observed = patched(&policy, "{status: {observedGeneration: 2}}");
    assert_eq!(checked_status(&observed, &catalog), None);
}
