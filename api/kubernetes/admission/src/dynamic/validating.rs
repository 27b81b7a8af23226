//! ValidatingAdmissionPolicy (KEP-3488): every policy is evaluated for each binding and each param, and the first denial is reported.

use super::decoded::Decoded;
use super::expression::{Failure, Versioned};
use super::policy::{Binding, Policy, Validation};
use super::{Request, params};
use crate::Overlay;
use cel::{Budget, Scope};
use kinds::catalog::Catalog;
use kinds::kind::Checked;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const FAILURE_ANNOTATION: &str = "validation.policy.admission.k8s.io/validation_failure";
/// The failures that one request's audit annotation lists, and its warnings.
const MAX_REPORTED_FAILURES: usize = 100;
/// A longer result of a `messageExpression` is not used.
const MAX_MESSAGE_BYTES: usize = 5 << 10;
/// A longer value of an audit annotation is cut.
const MAX_ANNOTATION_BYTES: usize = 10 << 10;

pub(super) struct Validator {
    pub policy: Arc<Policy>,
    pub bindings: Vec<Binding>,
}

/// The validation of one request.
pub(super) struct Run<'a> {
    request: &'a Request<'a>,
    cluster: &'a Overlay,
    catalog: &'a Catalog,
    decoded: &'a Decoded,
    /// The first one's message and reason, and the resource and name of its binding or policy.
    denial: Option<(String, String, (&'static str, String))>,
    warnings: Vec<String>,
    audited: Vec<Value>,
    /// The distinct values of each audit annotation.
    annotations: BTreeMap<String, Vec<String>>,
}

/// What one evaluation of a policy found.
#[derive(Default)]
struct Findings<'a> {
    violations: Vec<Violation<'a>>,
    /// By key: the value, or the error.
    annotations: Vec<(&'a str, Result<String, String>)>,
}

/// A validation that is false, or that failed under `failurePolicy: Fail`.
struct Violation<'a> {
    index: usize,
    message: String,
    reason: &'a str,
}

impl<'a> Run<'a> {
    pub fn new(
        request: &'a Request,
        cluster: &'a Overlay,
        catalog: &'a Catalog,
        decoded: &'a Decoded,
    ) -> Self {
        Self {
            request,
            cluster,
            catalog,
            decoded,
            denial: None,
            warnings: Vec::new(),
            audited: Vec::new(),
            annotations: BTreeMap::new(),
        }
    }

    /// Fails only if the request's namespace does not exist.
    pub fn check(&mut self, Validator { policy, bindings }: &Validator) -> Checked<()> {
        let (request, cluster, decoded) = (self.request, self.cluster, self.decoded);
        let matched = policy.criteria.matches(request, cluster, decoded);
        let matched = matched.map_err(|error| error.message);
        let Some(kind) = self.configured(policy, None, matched).flatten() else {
            return Ok(());
        };
        let param_kind = policy.param_kind.as_ref();
        let param_kind = param_kind.map(|kind| kind.resolve(self.catalog));
        let Some(param_kind) = self.configured(policy, None, param_kind.transpose()) else {
            return Ok(());
        };
        let mut converted = None;
        for binding in bindings {
            let params = match binding.criteria.matches(request, cluster, decoded) {
                Ok(None) => continue,
                Ok(Some(_)) => {
                    let (reference, namespace) =
                        (binding.param_ref.as_ref(), request.namespace_or_own_name());
                    params::collect(param_kind, reference, namespace, cluster, decoded)
                }
                Err(error) => Err(error.message),
            };
            let params = self.configured(policy, Some(binding), params);
            for params in params.unwrap_or_default() {
                let versioned = converted.get_or_insert_with(|| Versioned::convert(request, &kind));
                let versioned = versioned.as_ref().map_err(|error| {
                    format!("failed to convert object version: {}", error.message)
                });
                if let Some(versioned) = self.configured(policy, Some(binding), versioned) {
                    let namespace = decoded.namespace(request.namespace, cluster)?;
                    let findings = evaluate(policy, versioned, &namespace, &params);
                    self.report(policy, binding, findings);
                }
            }
        }
        Ok(())
    }

    /// An error of configuration denies the request whatever the binding's actions are, unless the policy ignores failures.
    fn configured<T>(
        &mut self,
        policy: &Policy,
        binding: Option<&Binding>,
        result: Result<T, String>,
    ) -> Option<T> {
        if let Err(error) = &result
            && !policy.ignores_failures
        {
            let part = binding.map_or("policy", |_| "binding");
            let message = format!("failed to configure {part}: {error}");
            self.deny(policy, binding, &message, "");
        }
        result.ok()
    }

    fn deny(&mut self, policy: &Policy, binding: Option<&Binding>, message: &str, reason: &str) {
        self.denial.get_or_insert_with(|| {
            let subject = subject(policy, binding);
            let message = format!("{subject} denied request: {message}");
            let by = binding.map_or(
                (super::VALIDATING_POLICIES, policy.name.to_string()),
                |it| (super::VALIDATING_BINDINGS, it.name.to_string()),
            );
            (message, reason.to_owned(), by)
        });
    }

    fn report(&mut self, policy: &Policy, binding: &Binding, findings: Findings) {
        for violation in findings.violations {
            let message = &violation.message;
            for action in &binding.actions {
                match action.as_str() {
                    "Warn" if self.warnings.len() < MAX_REPORTED_FAILURES => {
                        let subject = subject(policy, Some(binding));
                        let warning = format!("Validation failed for {subject}: {message}");
                        self.warnings.push(warning);
                    }
                    "Audit" if self.audited.len() < MAX_REPORTED_FAILURES => {
                        self.audited.push(json!({
                            "message": message,
                            "policy": policy.name,
                            "binding": binding.name,
                            "expressionIndex": violation.index,
                            "validationActions": binding.actions,
                        }));
                    }
                    "Warn" | "Audit" => {}
                    _ => self.deny(policy, Some(binding), message, violation.reason),
                }
            }
        }
        for (key, value) in findings.annotations {
            match value {
                Ok(value) => {
                    let key = format!("{}/{key}", policy.name);
                    let values = self.annotations.entry(key).or_default();
                    if !values.contains(&value) {
                        values.push(value);
                    }
                }
                Err(error) => self.deny(policy, Some(binding), &error, ""),
            }
        }
    }

    pub fn finish(mut self, warnings: &mut Vec<String>) -> Checked<()> {
        warnings.append(&mut self.warnings);
        let requester = self.request.requester;
        if !self.audited.is_empty() {
            requester.annotate(FAILURE_ANNOTATION, Value::Array(self.audited).to_string());
        }
        for (key, values) in self.annotations {
            requester.annotate(&key, values.join(", "));
        }
        let Some((message, reason, (resource, name))) = self.denial else {
            return Ok(());
        };
        let mut error = self.request.forbidden(&message).by(resource, "", &name);
        (error.code, error.reason) = match reason.as_str() {
            "Forbidden" => (403, "Forbidden"),
            "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
            _ => (422, "Invalid"),
        };
        error.details["causes"] = json!([{"message": message}]);
        Err(error)
    }
}

fn subject(policy: &Policy, binding: Option<&Binding>) -> String {
    let with = binding.map(|binding| format!(" with binding '{}'", binding.name));
    let (policy, with) = (&policy.name, with.unwrap_or_default());
    format!("ValidatingAdmissionPolicy '{policy}'{with}")
}

fn evaluate<'p>(
    policy: &'p Policy,
    versioned: &Versioned,
    namespace: &Value,
    params: &Value,
) -> Findings<'p> {
    let failed = |index, message| {
        let reason = "";
        (!policy.ignores_failures).then_some(Violation {
            index,
            message,
            reason,
        })
    };
    let failed_whole = |message| Findings {
        violations: Vec::from_iter(failed(0, message)),
        annotations: Vec::new(),
    };
    match policy.conditions.hold(versioned, params) {
        Ok(true) => {}
        Ok(false) => return Findings::default(),
        Err(error) => return failed_whole(error),
    }
    let mut scope = policy.scope(versioned, namespace, params);
    let (mut findings, mut budget) = (Findings::default(), Budget::default());
    for (index, validation) in policy.validations.iter().enumerate() {
        match validation.condition.holds(&mut scope, &mut budget) {
            Ok(true) => {}
            Ok(false) => findings.violations.push(Violation {
                index,
                message: message(validation, &mut scope, &mut budget),
                reason: &validation.reason,
            }),
            Err(Failure::Expression(error)) => findings.violations.extend(failed(index, error)),
            Err(spent @ Failure::Budget) => return failed_whole(spent.to_string()),
        }
    }
    let mut budget = Budget::default();
    for (key, expression) in &policy.audit_annotations {
        let value = match expression.evaluate(&mut scope, &mut budget) {
            Ok(cel::Value::String(value)) if !value.trim().is_empty() => {
                let value = value.trim();
                Ok(value[..value.floor_char_boundary(MAX_ANNOTATION_BYTES)].to_owned())
            }
            Ok(_) => continue,
            Err(_) if policy.ignores_failures => continue,
            Err(Failure::Expression(error)) => Err(error),
            Err(spent @ Failure::Budget) => return failed_whole(spent.to_string()),
        };
        findings.annotations.push((key, value));
    }
    findings
}

fn message<'a>(validation: &'a Validation, scope: &mut Scope<'a>, budget: &mut Budget) -> String {
    let expression = validation.message_expression.as_ref();
    if let Some(Ok(cel::Value::String(text))) = expression.map(|one| one.evaluate(scope, budget)) {
        let text = text.trim();
        if !text.is_empty() && text.len() <= MAX_MESSAGE_BYTES && !text.contains('\n') {
            return text.to_owned();
        }
    }
    validation.message.clone()
}
