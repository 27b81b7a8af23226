//! The writes that need a further right: a policy's params, and the parts of a ResourceClaim's status.

use super::*;
use crate::dynamic::{MUTATING_BINDINGS, VALIDATING_BINDINGS, VALIDATING_POLICIES};
use crate::fake_requester::FakeRequester;
use kinds::testing::{patched, yaml};
use types::quota::RESOURCE_CLAIMS;

fn policy(api_version: &str, kind: &str) -> String {
    format!(
        "{{spec: {{paramKind: {{apiVersion: {api_version}, kind: {kind}}}, validations: [{{expression: 'true'}}],
            matchConstraints: {{resourceRules: [{{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}}]}}}}}}"
    )
}

fn binding(policy: &str, reference: &str) -> String {
    format!(
        "{{spec: {{policyName: {policy}, validationActions: [Deny], paramRef: {{{reference}, parameterNotFoundAction: Deny}}}}}}"
    )
}

#[test]
fn the_author_of_a_policy_or_binding_must_be_able_to_read_its_params() {
    let on_all = "must have \"get\" permission on all objects of the referenced paramKind";
    let unknown = "unable to get policy secrets to determine minimum required permissions";
    let mutating =
        "{spec: {policyName: secrets, paramRef: {name: s, parameterNotFoundAction: Deny}}}";
    #[rustfmt::skip]
    let rows = [
        (VALIDATING_POLICIES, policy("v1", "Secret"), "get /secrets/ */*", on_all),
        (VALIDATING_POLICIES, policy("a.io/v1", "Limit"), "get a.io/limits/ */*", on_all),
        (VALIDATING_POLICIES, policy("a.io/v1", "Later"), "get a.io/*/ */*", on_all),
        (VALIDATING_BINDINGS, binding("secrets", "name: s, namespace: shop"), "get /secrets/ shop/s",
            "spec.paramRef: Forbidden: user &{ann  [ops] map[]} does not have \"get\" permission on the object referenced by paramRef"),
        (VALIDATING_BINDINGS, binding("secrets", "selector: {}"), "list /secrets/ /", "does not have \"list\" permission"),
        (MUTATING_BINDINGS, mutating.to_owned(), "get */*/ /s", unknown),
    ];
    for (resource, fields, right, expected) in rows {
        let mut cluster = Cluster::new(Origin::Client);
        let definition =
            yaml("{metadata: {name: limits.a.io}, status: {acceptedNames: {kind: Limit}}}");
        cluster.store(
            Key::new(types::definition::DEFINITIONS, "", "limits.a.io"),
            &definition,
        );
        cluster
            .create(VALIDATING_POLICIES, "secrets", &policy("v1", "Secret"))
            .unwrap();
        let without = Arc::new(FakeRequester::new("ann", "ops", &[]));
        cluster.env.requester = Some(without.clone());
        let refusal = cluster.create(resource, "a", &fields).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
        cluster.env.requester = Some(Arc::new(FakeRequester::new(
            "ann",
            "ops",
            &[&format!("ann {right}")],
        )));
        cluster.create(resource, "a", &fields).unwrap();

        // An update that keeps the params needs no right to them.
        cluster.env.requester = Some(without);
        let labelled = patched(
            &cluster.find(resource, "a").unwrap(),
            "{metadata: {labels: {a: b}}}",
        );
        cluster.submit(resource, "a", Update(labelled)).unwrap();
    }
}

#[test]
fn a_claims_allocation_and_devices_need_rights_of_their_own() {
    let mut cluster = Cluster::new(Origin::Client);
    let spec = "{spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}}";
    cluster.create(RESOURCE_CLAIMS, "c", spec).unwrap();
    let allocate = "{status: {allocation: {devices: {results: [{request: gpu, driver: a.io, pool: p, device: d}]},
        nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [n1]}]}]}}}}";
    let report = |value: u8| {
        format!(
            "{{status: {{devices: [{{driver: a.io, pool: p, device: d, data: {{a: {value}}}}}]}}}}"
        )
    };
    let (binding, driver) = (
        "resource.k8s.io/resourceclaims/binding /",
        "resource.k8s.io/resourceclaims/driver default/a.io",
    );
    #[rustfmt::skip]
    let rows = [
        (allocate.to_owned(), "n1", format!("arbitrary-node:update {driver}"), "requires resource=\"resourceclaims/binding\", verb=\"update\" permission"),
        (allocate.to_owned(), "n1", format!("update {binding}"), ""),
        (report(1), "n1", format!("update {binding}"), "verb=\"[associated-node:update arbitrary-node:update]\" permission"),
        (report(1), "n2", format!("associated-node:update {driver}"), "verb=\"[arbitrary-node:update]\" permission"),
        (report(1), "n1", format!("associated-node:patch {driver}"), ""),
        (report(2), "n2", format!("arbitrary-node:update {driver}"), ""),
    ];
    for (patch, node, right, expected) in rows {
        let user = "system:serviceaccount:drivers:gpu";
        let mut requester = FakeRequester::new(user, "ops", &[&format!("{user} {right}")]);
        let on_node = (
            "authentication.kubernetes.io/node-name".to_owned(),
            vec![node.to_owned()],
        );
        requester.user.extra.extend([on_node]);
        cluster.env.requester = Some(Arc::new(requester));
        let claim = patched(&cluster.get(RESOURCE_CLAIMS, "c"), &patch);
        let refusal = cluster
            .submit(RESOURCE_CLAIMS, "c", Status(claim))
            .err()
            .unwrap_or_default();
        let is_expected = refusal.contains(expected) && refusal.is_empty() == expected.is_empty();
        assert!(is_expected, "{right}: {refusal}");
    }
}
