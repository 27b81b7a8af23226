//! ValidatingAdmissionPolicy.

use super::*;
use types::error::StatusError;

const DENIED: &str = "configmaps \"a\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: ";

fn cluster(policy: &Value, binding: &str) -> Cluster {
    Cluster::with_policy([VALIDATING_POLICIES, VALIDATING_BINDINGS], policy, binding)
}

fn checks(expression: &str) -> Value {
    json!({"validations": [{"expression": expression}]})
}

impl Cluster {
    fn validate(&self, word: &str, warnings: &mut Vec<String>) -> Result<(), StatusError> {
        let object = yaml("{metadata: {name: a}, data: {size: '3'}, spec: {replicas: 3}}");
        let request = self.create(self.catalog.by_word(word).unwrap(), &object);
        (self.policies()).validate(&request, &self.overlay(), &self.catalog, warnings)
    }

    /// Why a ConfigMap is denied; empty if it is admitted.
    fn denial(&self) -> String {
        let error = self.validate("configmaps", &mut Vec::new()).err();
        let message = error.map_or_default(|error| error.message);
        message.trim_start_matches(DENIED).to_owned()
    }
}

#[test]
fn a_denial_has_the_message_and_the_reason_of_its_validation() {
    #[rustfmt::skip]
    let rows = [
        ("{}", 422, "Invalid", "failed expression: 1 > 2"),
        ("{message: ' too big ', reason: Forbidden}", 403, "Forbidden", "too big"),
        ("{message: big, messageExpression: \"'is ' + object.data.size\", reason: RequestEntityTooLarge}", 413, "RequestEntityTooLarge", "is 3"),
        ("{message: big, messageExpression: \"'is ' + object.data.none\"}", 422, "Invalid", "big"),
        ("{message: big, messageExpression: \"' '\"}", 422, "Invalid", "big"),
        (r#"{message: big, messageExpression: '"a\nb"'}"#, 422, "Invalid", "big"),
    ];
    for (patch, code, reason, message) in rows {
        let validation = patched(&json!({"expression": "1 > 2"}), patch);
        let policy =
            json!({"validations": [{"expression": "true"}, validation, {"expression": "false"}]});
        let error = cluster(&policy, "{}").validate("configmaps", &mut Vec::new());
        let (error, message) = (error.unwrap_err(), format!("{DENIED}{message}"));
        let cause = message.split_once("forbidden: ").unwrap().1;
        assert_eq!(error.details["causes"], json!([{"message": cause}]));
        assert_eq!(
            (error.code, error.reason, error.message),
            (code, reason, message)
        );
    }
}

#[test]
fn expressions_see_the_request_the_namespace_and_the_authorizer() {
    for expression in [
        "request.operation == 'CREATE' && request.resource.resource == 'configmaps' && !request.dryRun",
        "namespaceObject.metadata.labels.tier == 'prod' && oldObject == null",
        "authorizer.requestResource.check('approve').allowed() && !authorizer.requestResource.check('delete').allowed()",
        "authorizer.group('apps').resource('deployments').subresource('scale').namespace('lab').name('web').check('get').reason() == 'listed'",
        "authorizer.serviceAccount('lab', 'bot').path('/metrics').check('get').allowed() && !authorizer.path('/metrics').check('get').allowed()",
        "[authorizer.path('/').check('fail')].all(one, one.errored() && !one.allowed() && one.error() == 'the authorizer is down')",
    ] {
        let mut cluster = cluster(&checks(expression), "{}");
        let allowed = [
            "ann approve /configmaps/ shop/a",
            "ann get apps/deployments/scale lab/web",
            "system:serviceaccount:lab:bot get /metrics",
        ];
        cluster.requester = FakeRequester::new("ann", "ops", &allowed);
        assert_eq!(cluster.denial(), "", "{expression}");
    }
    let mut in_v1 = checks("object.spec.size == 3 && request.kind.version == 'v1'");
    in_v1["matchConstraints"] =
        json!({"resourceRules": [patched(&yaml(ANY), "{apiVersions: [v1]}")]});
    assert_eq!(
        cluster(&in_v1, "{}").validate("widgets", &mut Vec::new()),
        Ok(())
    );
}

#[test]
fn variables_are_lazy_cached_and_bounded() {
    let check = "authorizer.path('/').check('get').allowed()";
    let variable = |name: &str, source: &str| json!({"name": name, "expression": source});
    let mut variables = vec![
        variable("size", "int(object.data.size)"),
        variable("broken", "object.none"),
        variable("costly", check),
        variable("itself", "dyn(variables).itself"),
        variable("v0", "variables.size"),
    ];
    let link = |n: usize| variable(&format!("v{n}"), &format!("variables.v{} + 1", n - 1));
    variables.extend((1..200).map(link));
    let rows = [
        ("variables.v20 == 23", ""),
        ("variables.size == 3 || variables.broken", ""),
        (&*["!variables.costly"; 40].join(" && "), ""),
        (
            "variables.broken == 1",
            "composited variable \"broken\" fails to evaluate: no such key: none",
        ),
        ("variables.itself == 1", "no such key: itself"),
        ("variables.v199 > 0", "variables are nested too deeply"),
    ];
    for (expression, expected) in rows {
        let mut policy = checks(expression);
        policy["variables"] = json!(variables);
        let denial = cluster(&policy, "{}").denial();
        let is_expected = denial.ends_with(expected) && denial.is_empty() == expected.is_empty();
        assert!(is_expected, "{expression}: {denial}");
    }
}

#[test]
fn failures_deny_unless_the_policy_ignores_them() {
    let check = "!authorizer.path('/').check('get').allowed()";
    let three_checks = [check; 3].join(" && ");
    let no_key = "expression 'object.none == 1' resulted in error: no such key: none";
    let rows = [
        (checks("object.none == 1"), no_key),
        (checks("1 +"), "compilation error: compilation failed"),
        (checks(&three_checks), "actual cost limit exceeded"),
        (
            json!({"validations": vec![json!({"expression": check}); 29]}),
            "validation failed due to running out of cost budget, no further validation rules will be run",
        ),
        (
            json!({"matchConditions": [{"expression": "object.none == 1"}]}),
            no_key,
        ),
        (
            json!({"auditAnnotations": [{"key": "k", "valueExpression": "string(object.none)"}]}),
            "no such key: none",
        ),
        (
            json!({"paramKind": {"apiVersion": "a.io/v1", "kind": "Gone"}}),
            "ValidatingAdmissionPolicy 'p' denied request: failed to configure policy: failed to find resource referenced by paramKind: 'a.io/v1, Kind=Gone'",
        ),
    ];
    for (mut policy, expected) in rows {
        let denial = cluster(&policy, "{}").denial();
        assert!(denial.contains(expected), "{policy}: {denial}");
        policy["failurePolicy"] = json!("Ignore");
        assert_eq!(cluster(&policy, "{}").denial(), "", "{policy}");
    }
}

#[test]
fn conditions_and_bindings_narrow_a_policy() {
    let select = |tier: &str| {
        format!("{{matchResources: {{namespaceSelector: {{matchLabels: {{tier: {tier}}}}}}}}}")
    };
    for (condition, binding, denies) in [
        ("true", select("prod"), true),
        ("true", select("test"), false),
        ("request.name == 'b'", select("prod"), false),
    ] {
        let mut policy = checks("false");
        policy["matchConditions"] = json!([{"expression": condition}]);
        assert_eq!(
            !cluster(&policy, &binding).denial().is_empty(),
            denies,
            "{condition} {binding}"
        );
    }
}

#[test]
fn params_are_found_by_name_or_selector_in_any_version() {
    let misconfigured = |why: &str| format!("failed to configure binding: {why}");
    let absent =
        misconfigured("no params found for policy binding with `Deny` parameterNotFoundAction");
    let scoped =
        misconfigured("paramRef.namespace must not be provided for a cluster-scoped `paramKind`");
    #[rustfmt::skip]
    let rows = [
        ("Widget", "null", "none"),
        ("Widget", "{name: small}", "shop small 1"),
        ("Widget", "{name: small, namespace: lab}", "lab small 2"),
        ("Widget", "{name: large}", ""),
        ("Widget", "{selector: {}}", "shop small 1"),
        ("Widget", "{selector: {matchLabels: {large: 'yes'}}}", ""),
        ("Widget", "{name: gone, parameterNotFoundAction: Allow}", ""),
        ("Widget", "{name: gone, parameterNotFoundAction: Deny}", &absent),
        ("Widget", "{selector: {matchLabels: {a: b}}, parameterNotFoundAction: Deny}", &absent),
        ("Namespace", "{name: lab, namespace: lab}", &scoped),
    ];
    for (kind, reference, expected) in rows {
        let version = if kind == "Widget" {
            "example.com/v1"
        } else {
            "v1"
        };
        let policy = json!({"paramKind": {"apiVersion": version, "kind": kind}, "validations": [{
            "expression": "params != null && params.spec.size > 3",
            "messageExpression": "params == null ? 'none' : '%s %s %d'.format([params.metadata.namespace, params.metadata.name, params.spec.size])",
        }]});
        let mut cluster = cluster(&policy, &format!("{{paramRef: {reference}}}"));
        for (namespace, name, size) in [
            ("shop", "large", 9),
            ("shop", "small", 1),
            ("lab", "small", 2),
        ] {
            let metadata = json!({"namespace": namespace, "labels": {name: "yes"}});
            let widget = json!({"apiVersion": "example.com/v2", "metadata": metadata, "spec": {"replicas": size}});
            cluster.store("example.com/widgets", namespace, name, &widget.to_string());
        }
        assert_eq!(cluster.denial(), expected, "{reference}");
        if reference == "{name: large}" {
            let error = cluster.validate("nodes", &mut Vec::new()).unwrap_err();
            assert!(
                error
                    .message
                    .ends_with("that matches cluster-scoped resources")
            );
        }
    }
}

#[test]
fn warn_and_audit_admit_the_request_and_report() {
    let policy = yaml(
        "{validations: [{expression: 'true'}, {expression: 'false', message: bad}], auditAnnotations: [
            {key: size, valueExpression: 'string(object.data.size)'}, {key: empty, valueExpression: \"''\"}, {key: none, valueExpression: 'null'}]}",
    );
    let mut cluster = cluster(&policy, "{validationActions: [Warn, Audit]}");
    let expected_warnings =
        ["Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': bad"];
    let expected_annotations = [
        "p/size=3",
        r#"validation.policy.admission.k8s.io/validation_failure=[{"message":"bad","policy":"p","binding":"b","expressionIndex":1,"validationActions":["Warn","Audit"]}]"#,
    ];
    for is_denied in [false, true] {
        let mut warnings = Vec::new();
        assert_eq!(
            cluster.validate("configmaps", &mut warnings).is_err(),
            is_denied
        );
        assert_eq!(warnings, expected_warnings);
        assert_eq!(cluster.requester.take_annotations(), expected_annotations);
        cluster.store(
            VALIDATING_BINDINGS,
            "",
            "a",
            "{spec: {policyName: p, validationActions: [Deny]}}",
        );
    }
}

#[test]
fn a_secret_is_opened_before_it_is_a_param() {
    let mut policy = checks("params.data.key == 'plain'");
    policy["paramKind"] = yaml("{apiVersion: v1, kind: Secret}");
    let empty = Policies::new(Some(std::sync::Arc::new(
        |key: &Key, secret: &mut Value| {
            secret["data"] = json!({"key": "plain"});
            match key.name.as_str() {
                "known" => Ok(()),
                _ => Err(StatusError::internal("the key is missing")),
            }
        },
    )));
    for (name, is_admitted) in [("known", true), ("shredded", false)] {
        let mut cluster = cluster(&policy, &format!("{{paramRef: {{name: {name}}}}}"));
        cluster.store("secrets", "shop", name, "{sealed: ciphertext}");
        let (kind, object) = (example::builtin("pods"), json!({}));
        let request = cluster.create(&kind, &object);
        let policies = Policies::fold(&cluster.view(), &empty);
        let result = policies.validate(
            &request,
            &cluster.overlay(),
            &cluster.catalog,
            &mut Vec::new(),
        );
        assert_eq!(result.is_ok(), is_admitted, "{result:?}");
    }
}
