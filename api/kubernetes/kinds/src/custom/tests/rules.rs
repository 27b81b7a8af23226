//! Validation rules through the strategy, on a small definition and on Gateway API's.

use super::*;

#[test]
fn rules_are_compiled_with_the_definition_and_evaluated_on_writes() {
    let with_rule = |rule: &str| json!({"schema": {"openAPIV3Schema": {"properties": {"spec": {"x-kubernetes-validations": [{"rule": rule}]}}}}});
    let mut crd = yaml::parse(WIDGETS.as_bytes()).unwrap().0;
    json_patch::merge(&mut crd["spec"]["versions"][0], &with_rule("self.z > 0"));
    let error = installed(crd).unwrap_err().message;
    assert!(error.contains("undefined field 'z'"), "{error}");

    let kind = kind_of(&widgets_with(with_rule("self.size > 1")));
    for (spec, expected) in [
        (json!({}), "spec: Invalid value: failed rule: self.size > 1"),
        (
            json!({"size": "2"}),
            "<nil>: Invalid value: null: some validation rules were not checked",
        ),
    ] {
        let error = create(
            &kind,
            &widget(&json!({"spec": spec})),
            FieldValidation::Strict,
        )
        .unwrap_err();
        assert!(error.message.contains(expected), "{error}");
    }
    let old = stored(&widgets(), json!({}));
    let warnings = steps::update(&kind, &old, &mut old.clone(), &context());
    assert_eq!(
        warnings.unwrap(),
        ["spec: Invalid value: failed rule: self.size > 1"]
    );
}

/// The kind, its spec, and the message of the rule that refuses it.
const INVALID_GATEWAY_OBJECTS: &str = r#"
- [HTTPRoute, {rules: [{matches: [{path: {type: Exact, value: a}}]}]}, value must be an absolute path]
- [HTTPRoute, {rules: [{matches: [{path: {value: /a//b}}]}]}, must not contain '//']
- [HTTPRoute, {rules: [{matches: [{path: {value: /a b}}]}]}, must only contain valid characters]
- [HTTPRoute, {rules: [{backendRefs: [{name: s}]}]}, Must have port for Service reference]
- [HTTPRoute, {rules: [{filters: [{type: RequestRedirect}]}]}, filter.requestRedirect must be specified]
- [HTTPRoute, {rules: [{filters: [{type: URLRewrite, urlRewrite: {}}, {type: URLRewrite, urlRewrite: {}}]}]}, URLRewrite filter cannot be repeated]
- [HTTPRoute, {rules: [{filters: [{type: RequestRedirect, requestRedirect: {}}], backendRefs: [{name: s, port: 80}]}]}, must not be used together with backendRefs]
- [HTTPRoute, {rules: [{timeouts: {request: 1m, backendRequest: 61s}}]}, backendRequest timeout cannot be longer than request timeout]
- [HTTPRoute, {parentRefs: [{name: g, sectionName: a}, {name: g}]}, sectionName must be specified when parentRefs includes]
- [HTTPRoute, {parentRefs: [{name: g, namespace: a}, {name: g, namespace: a}]}, sectionName must be unique]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 80, protocol: HTTP}, {name: b, port: 80, protocol: HTTP}]}, must be unique for each listener]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 80, protocol: TCP, hostname: a.io}]}, hostname must not be specified for protocols]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 443, protocol: HTTPS, tls: {mode: Passthrough}}]}, tls mode must be Terminate for protocol HTTPS]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 443, protocol: HTTPS, tls: {}}]}, certificateRefs or options must be specified]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 80, protocol: HTTP}], addresses: [{value: 10.0.0.1}, {value: 10.0.0.1}]}, IPAddress values must be unique]
- [Gateway, {gatewayClassName: c, listeners: [{name: a, port: 80, protocol: HTTP}], infrastructure: {labels: {a/b/c: d}}}, Label keys must be in the form]
"#;

/// `published_definitions_and_their_objects_are_accepted` has the valid examples.
#[test]
fn gateway_api_refuses_invalid_objects_with_its_own_messages() {
    let Some(path) = prerequisites::reference("manifests/gateway-api/01-standard.yaml.gz") else {
        return;
    };
    let file = std::fs::File::open(path).unwrap();
    let content = std::io::read_to_string(flate2::read::GzDecoder::new(file)).unwrap();
    let mut kinds = BTreeMap::new();
    for document in content.split("\n---") {
        let object = yaml::parse(document.as_bytes()).unwrap().0;
        match text(&object["kind"]) {
            "" => {}
            "CustomResourceDefinition" => {
                let kind = kind_of(&object);
                kinds.insert(
                    kind.kind.clone(),
                    kind.in_api_version("gateway.networking.k8s.io/v1"),
                );
            }
            // An admission policy and its binding.
            name => {
                let row = crate::resources::rows().find(|row| row.kind == name);
                let kind = row.unwrap().to_kind();
                steps::create(&kind, &mut decoded(&kind, object.clone()), &context()).unwrap();
            }
        }
    }
    let create = |name: &str, spec: &Value| {
        let kind = kinds[name].clone().unwrap();
        let metadata = json!({"name": "a", "namespace": kind.namespaced.then_some("default")});
        let object = json!({"apiVersion": kind.api_version(), "kind": name, "metadata": metadata, "spec": spec});
        create(&kind, &object, FieldValidation::Strict).map(|(object, _)| (kind, object))
    };
    for row in items(&yaml::parse(INVALID_GATEWAY_OBJECTS.as_bytes()).unwrap().0) {
        let error = create(text(&row[0]), &row[1]).expect_err(text(&row[2]));
        let causes = items(&error.details["causes"]);
        assert!(
            causes.len() == 1 && error.message.contains(text(&row[2])),
            "{row}: {error}"
        );
    }
    let (kind, old) = create("GatewayClass", &json!({"controllerName": "a.io/a"})).unwrap();
    let mut new = old.clone();
    new["spec"]["controllerName"] = json!("a.io/b");
    let error = steps::update(&kind, &old, &mut new, &context()).unwrap_err();
    assert!(
        error
            .message
            .ends_with("spec.controllerName: Invalid value: \"a.io/b\": Value is immutable"),
        "{error}"
    );
}
