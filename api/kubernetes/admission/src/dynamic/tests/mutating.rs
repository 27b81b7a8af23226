//! MutatingAdmissionPolicy.

use super::*;
use schema::decode;
use types::error::StatusError;

fn cluster(policy: &Value, binding: &str) -> Cluster {
    Cluster::with_policy([MUTATING_POLICIES, MUTATING_BINDINGS], policy, binding)
}

/// An expression that begins with a bracket is a JSON patch.
fn mutates(expressions: &[&str]) -> Value {
    let mutation = |source: &&str| {
        if source.starts_with('[') {
            json!({"patchType": "JSONPatch", "jsonPatch": {"expression": source}})
        } else {
            json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": source}})
        }
    };
    json!({"mutations": Vec::from_iter(expressions.iter().map(mutation))})
}

fn pod() -> Value {
    let kind = example::builtin("pods");
    let pod = yaml(
        "{kind: Pod, apiVersion: v1, metadata: {name: a, labels: {app: web}}, spec: {containers: [{name: main, image: 'web:1'}]}}",
    );
    let mut pod = decode::convert(kind.schema(), pod).unwrap().value;
    kind.strategy.default(&mut pod);
    pod
}

impl Cluster {
    fn mutate(&self, request: &Request) -> Result<Option<Value>, StatusError> {
        self.policies().mutators()[0].run(request, &self.overlay(), &self.catalog)
    }

    fn mutate_pod(&self) -> Result<Option<Value>, StatusError> {
        self.mutate(&self.create(&example::builtin("pods"), &pod()))
    }
}

#[test]
fn mutations_merge_or_patch_in_order_and_are_defaulted() {
    let sidecar = "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'proxy', image: 'proxy:1'}]}}";
    #[rustfmt::skip]
    let rows: [(&[&str], _, _); 9] = [
        (&["Object{metadata: Object.metadata{labels: {'tier': namespaceObject.metadata.labels.tier}}}"], "/metadata/labels", "{app: web, tier: prod}"),
        (&[sidecar], "/spec/containers/0/name", "main"),
        (&[sidecar], "/spec/containers/1/imagePullPolicy", "IfNotPresent"),
        (&["Object{spec: Object.spec{containers: object.spec.containers.map(c, Object.spec.containers{name: c.name, image: 'mirror/' + c.image})}}"],
            "/spec/containers/0/image", "mirror/web:1"),
        (&[sidecar, "Object{metadata: Object.metadata{annotations: {'pull': object.spec.containers[1].imagePullPolicy}}}"], "/metadata/annotations", "{pull: IfNotPresent}"),
        (&["[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.io/b~c'), value: 'd'}]"], "/metadata/labels", "{a.io/b~c: d, app: web}"),
        (&["[JSONPatch{op: 'add', path: '/spec/tolerations', value: [Object.spec.tolerations{key: 'k', tolerationSeconds: 5}]}]"], "/spec/tolerations", "[{key: k, tolerationSeconds: 5}]"),
        (&["[JSONPatch{op: 'move', from: '/metadata/labels/app', path: '/metadata/labels/name'}]"], "/metadata/labels", "{name: web}"),
        (&["[JSONPatch{op: 'remove', path: '/metadata/labels'}, JSONPatch{op: 'test', path: '/metadata/name', value: 'b'}]"], "/metadata/labels", "{app: web}"),
    ];
    for (expressions, path, expected) in rows {
        let mutated = cluster(&mutates(expressions), "{}")
            .mutate_pod()
            .unwrap()
            .unwrap();
        assert_eq!(
            mutated.pointer(path),
            Some(&yaml(expected)),
            "{expressions:?}"
        );
    }
}

#[test]
fn a_failed_mutation_denies_unless_the_policy_ignores_failures() {
    let label = "Object{metadata: Object.metadata{labels: {'a': 'b'}}}";
    #[rustfmt::skip]
    let rows = [
        ("Object{spec: object.none}", "expression 'Object{spec: object.none}' resulted in error: no such key: none"),
        ("Object{spec: Object.spec{none: 1}}", "error applying patch: failed to convert patch object to typed object: .spec.none: field not declared in schema"),
        ("Object{spec: Object.spec{containers: [Object.spec.containers{name: 'main', args: ['a']}]}}",
            "error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: .spec.containers[0].args"),
        ("Object{kind: 'Node'}", "kind may not be changed"),
        ("[JSONPatch{op: 'add', path: '/metadata/annotations/a', value: 'b'}]",
            "JSON Patch: add operation does not apply: doc is missing path: \"/metadata/annotations/a\": missing value"),
        ("[JSONPatch{op: 'swap', path: '/a'}]", "JSON Patch: operation 0 is malformed"),
        ("[JSONPatch{op: 'add', path: '/a', value: {1: 2}}]", "map key 1 is of type int, not string"),
        ("[JSONPatch{op: 'add', path: '/a', value: lists.range(9000).map(n, object)}]", "actual cost limit exceeded"),
    ];
    for (expression, expected) in rows {
        let mut policy = mutates(&[expression, label]);
        let error = cluster(&policy, "{}").mutate_pod().unwrap_err();
        let why = error
            .message
            .strip_prefix("policy 'p' with binding 'b' denied request: ");
        assert!(
            why.is_some_and(|why| why.ends_with(expected)),
            "{}",
            error.message
        );
        assert_eq!((error.code, error.reason), (403, "Invalid"));
        policy["failurePolicy"] = json!("Ignore");
        let mutated = cluster(&policy, "{}").mutate_pod().unwrap().unwrap();
        assert_eq!(
            mutated["metadata"]["labels"],
            yaml("{a: b, app: web}"),
            "{expression}"
        );
    }
    let unknown = mutates(&["[JSONPatch{op: 'add', path: '/spec/none', value: 1}]"]);
    let error = cluster(&unknown, "{}").mutate_pod().unwrap_err();
    assert!(
        error
            .message
            .ends_with("strict decoding error: unknown field \"spec.none\"")
    );
}

#[test]
fn a_policy_runs_once_for_each_param_that_meets_its_conditions() {
    let mut policy =
        mutates(&["Object{metadata: Object.metadata{labels: {variables.name: 'set'}}}"]);
    policy["paramKind"] = yaml("{apiVersion: v1, kind: ConfigMap}");
    policy["variables"] = yaml("[{name: name, expression: params.metadata.name}]");
    policy["matchConditions"] = yaml("[{expression: \"params.metadata.name != 'skipped'\"}]");
    policy["reinvocationPolicy"] = json!("IfNeeded");
    let mut cluster = cluster(
        &policy,
        "{paramRef: {selector: {}, parameterNotFoundAction: Deny}}",
    );
    assert!(cluster.policies().mutators()[0].reinvokes());
    let error = cluster.mutate_pod().unwrap_err();
    assert!(
        error
            .message
            .contains("failed to configure binding: no params found")
    );
    cluster.store("configmaps", "shop", "skipped", "{}");
    assert_eq!(cluster.mutate_pod(), Ok(None));
    cluster.store("configmaps", "shop", "one", "{}");
    cluster.store("configmaps", "shop", "two", "{}");
    let mutated = cluster.mutate_pod().unwrap().unwrap();
    assert_eq!(
        mutated["metadata"]["labels"],
        yaml("{app: web, one: set, two: set}")
    );
}

#[test]
fn an_equivalent_version_and_a_scale_are_mutated_by_their_own_schemas() {
    let mut policy = mutates(&["Object{spec: Object.spec{size: object.spec.size + 1}}"]);
    policy["matchConstraints"] =
        json!({"resourceRules": [patched(&yaml(ANY), "{apiVersions: [v1]}")]});
    let (cluster, kind) = (cluster(&policy, "{}"), example::widget("v2"));
    let widget = yaml(
        "{kind: Widget, apiVersion: example.com/v2, metadata: {name: a}, spec: {replicas: 3}}",
    );
    let mutated = cluster.mutate(&cluster.create(&kind, &widget));
    assert_eq!(mutated, Ok(Some(patched(&widget, "{spec: {replicas: 4}}"))));

    let cluster = self::cluster(&mutates(&["Object{spec: Object.spec{replicas: 2}}"]), "{}");
    let kind = example::builtin("deployments");
    let scale =
        yaml("{kind: Scale, apiVersion: autoscaling/v1, metadata: {name: a}, spec: {replicas: 9}}");
    let request = Request {
        subresource: "scale",
        operation: Operation::Update,
        ..cluster.create(&kind, &scale)
    };
    assert_eq!(
        cluster.mutate(&request).unwrap().unwrap()["spec"],
        json!({"replicas": 2})
    );
}
