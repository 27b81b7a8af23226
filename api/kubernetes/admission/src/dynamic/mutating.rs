//! MutatingAdmissionPolicy (KEP-3962): each mutation is an apply configuration or a JSON patch, and is followed by the kind's defaults.

use super::decoded::Decoded;
use super::expression::{Expression, Versioned};
use super::policy::{Binding, Mutation, Policy};
use super::{Operation, Request, params};
use crate::Overlay;
use cel::{Budget, Scope};
use kinds::catalog::Catalog;
use kinds::kind::{Checked, Kind};
use kinds::patch::json::{self, Fault, MAX_OPERATIONS};
use kinds::patch::typed::{Node, atomics, check, merge};
use schema::{Schema, SchemaSet, decode, defaults};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::Arc;
use types::error::StatusError;

/// A mutating policy with one of its bindings.
pub struct Mutator {
    pub(super) policy: Arc<Policy>,
    pub(super) binding: Binding,
    pub(super) decoded: Arc<Decoded>,
}

/// Why a mutation has no result.
enum Problem {
    /// Subject to the failure policy.
    Failed(String),
    /// The patched object does not fit its schema, which refuses the request under any failure policy.
    Undecodable(String),
}

impl Mutator {
    pub fn policy(&self) -> &str {
        &self.policy.name
    }

    pub fn binding(&self) -> &str {
        &self.binding.name
    }

    /// `reinvocationPolicy: IfNeeded`
    pub fn reinvokes(&self) -> bool {
        self.policy.spec["reinvocationPolicy"] == "IfNeeded"
    }

    /// The object afterwards, in the request's version and changed or not. None if the policy does not match.
    pub fn run(
        &self,
        request: &Request,
        cluster: &Overlay,
        catalog: &Catalog,
    ) -> Checked<Option<Value>> {
        if request.operation == Operation::Delete || request.object.is_null() {
            return Ok(None);
        }
        let (kind, params) = match self.select(request, cluster, catalog) {
            Ok(Some(selected)) => selected,
            Ok(None) => return Ok(None),
            Err(message) => return self.fail(request, message, "Forbidden").map(|()| None),
        };
        let mut versioned = match Versioned::convert(request, &kind) {
            Ok(versioned) => versioned,
            Err(error) => {
                let message = self.misconfigured_policy(&error.message);
                return self.fail(request, message, "Forbidden").map(|()| None);
            }
        };
        let namespace = self.decoded.namespace(request.namespace, cluster)?;
        let failed = |error: &str| self.fail(request, self.denied(error), "Invalid");
        let mut has_matched = false;
        for params in &params {
            match self.policy.conditions.hold(&versioned, params) {
                Ok(true) => has_matched = true,
                Ok(false) => continue,
                Err(error) => {
                    failed(&error)?;
                    continue;
                }
            }
            for mutation in &self.policy.mutations {
                let scope = self.policy.scope(&versioned, &namespace, params);
                match mutate(mutation, scope, request, &kind, &versioned.object) {
                    Ok(object) => versioned.object = Cow::Owned(object),
                    Err(Problem::Failed(error)) => failed(&error)?,
                    Err(Problem::Undecodable(error)) => {
                        return Err(StatusError::internal(&self.denied(&error)));
                    }
                }
            }
        }
        match versioned.object {
            _ if !has_matched => Ok(None),
            Cow::Borrowed(unchanged) => Ok(Some(unchanged.clone())),
            Cow::Owned(object) => request.convert_back(&kind, object).map(Some),
        }
    }

    /// The version that matched, and the params. The error is the whole message of a refusal.
    fn select(
        &self,
        request: &Request,
        cluster: &Overlay,
        catalog: &Catalog,
    ) -> Result<Option<Selected>, String> {
        let (policy, binding, decoded) = (&self.policy, &self.binding, &self.decoded);
        let matched = policy.criteria.matches(request, cluster, decoded);
        let Some(kind) = matched.map_err(|error| self.misconfigured_policy(&error.message))? else {
            return Ok(None);
        };
        let param_kind = policy.param_kind.as_ref().map(|kind| kind.resolve(catalog));
        let param_kind = param_kind.transpose();
        let param_kind = param_kind.map_err(|error| self.misconfigured_policy(&error))?;
        let params = match binding.criteria.matches(request, cluster, decoded) {
            Ok(None) => return Ok(None),
            Ok(Some(_)) => {
                let (reference, namespace) =
                    (binding.param_ref.as_ref(), request.namespace_or_own_name());
                params::collect(param_kind, reference, namespace, cluster, decoded)
            }
            Err(error) => Err(error.message),
        };
        let params = params
            .map_err(|error| self.denied(&format!("failed to configure binding: {error}")))?;
        Ok(Some((kind, params)))
    }

    fn misconfigured_policy(&self, error: &str) -> String {
        let policy = self.policy();
        format!("policy {policy:?} denied request: failed to configure policy: {error}")
    }

    fn denied(&self, error: &str) -> String {
        let (policy, binding) = (self.policy(), self.binding());
        format!("policy '{policy}' with binding '{binding}' denied request: {error}")
    }

    /// Applies the failure policy.
    fn fail(&self, request: &Request, message: String, reason: &'static str) -> Checked<()> {
        if self.policy.ignores_failures {
            return Ok(());
        }
        let mut error = request.forbidden("");
        error.details["causes"] = json!([{"message": message}]);
        (error.message, error.reason) = (message, reason);
        Err(error)
    }
}

type Selected = (Kind, Vec<Arc<Value>>);

fn mutate<'a>(
    mutation: &'a Mutation,
    scope: Scope<'a>,
    request: &Request,
    kind: &Kind,
    object: &Value,
) -> Result<Value, Problem> {
    let own_kind = request.own_kind();
    let schema = match own_kind {
        None => kind.schema(),
        Some((group, version, kind)) => SchemaSet::builtin()
            .of_kind(group, version, kind)
            .ok_or_else(|| Problem::Failed(format!("a {kind} cannot be mutated")))?,
    };
    let mut patched = match mutation {
        Mutation::ApplyConfiguration(expression) => {
            apply(schema, object, &evaluate(expression, scope)?)?
        }
        Mutation::JsonPatch(expression) => patch(object, evaluate(expression, scope)?)?,
    };
    if patched == *object {
        return Ok(patched);
    }
    if let Some(field) = ["apiVersion", "kind"]
        .into_iter()
        .find(|field| patched[field] != object[field])
    {
        return Err(Problem::Failed(format!("{field} may not be changed")));
    }
    let converted = decode::convert(schema, patched).map_err(Problem::Undecodable)?;
    // A custom resource is pruned.
    if !converted.strict.is_empty() && schema.definition().is_none() {
        return Err(Problem::Undecodable(decode::strict_error(
            &converted.strict,
        )));
    }
    patched = converted.value;
    defaults::default(schema, &mut patched);
    if own_kind.is_none() {
        kind.strategy.default(&mut patched);
    }
    Ok(patched)
}

fn evaluate<'a>(expression: &'a Expression, mut scope: Scope<'a>) -> Result<Value, Problem> {
    let mut budget = Budget::default();
    let json = expression
        .evaluate(&mut scope, &mut budget)
        .and_then(|value| {
            let json = value.to_json(&mut budget);
            json.map_err(|error| expression.failure(&error))
        });
    json.map_err(|failure| Problem::Failed(failure.to_string()))
}

/// As server-side apply merges, except that an atomic value is refused: the policy would drop the parts that it does not name.
fn apply(schema: &Schema, object: &Value, configuration: &Value) -> Result<Value, Problem> {
    let failed = |error: String| Err(Problem::Failed(format!("error applying patch: {error}")));
    let root = Node::root(schema);
    if let Some(error) = check::misfit(root, configuration) {
        return failed(format!(
            "failed to convert patch object to typed object: {error}"
        ));
    }
    let atomics = atomics::find(root, configuration);
    if !atomics.is_empty() {
        return failed(format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {}",
            atomics.join(", ")
        ));
    }
    Ok(merge::merge(root, object, configuration))
}

/// A `test` that fails leaves the object as it is.
fn patch(object: &Value, operations: Value) -> Result<Value, Problem> {
    let result = match operations {
        Value::Array(operations) if operations.len() <= MAX_OPERATIONS => {
            json::run(object, operations)
        }
        _ => Err(Fault::Limit(format!(
            "the expression must evaluate to a list of at most {MAX_OPERATIONS} operations"
        ))),
    };
    match result {
        Ok(patched) => Ok(patched),
        Err(Fault::Test) => Ok(object.clone()),
        Err(fault) => Err(Problem::Failed(format!("JSON Patch: {fault}"))),
    }
}
