//! The compiled form of an admission policy, validating or mutating, and of a binding.

use super::criteria::Criteria;
use super::expression::{Conditions, Expression, Versioned};
use super::params::{ParamKind, ParamRef};
use cel::admission::{Compiler, Role};
use cel::{Inputs, Scope, Variable};
use serde_json::Value;
use types::json::{items, text};

pub(super) struct Policy {
    pub name: String,
    /// What it was compiled from.
    pub spec: Value,
    pub criteria: Criteria,
    pub conditions: Conditions,
    pub param_kind: Option<ParamKind>,
    variables: Vec<Variable>,
    /// `failurePolicy: Ignore`
    pub ignores_failures: bool,
    pub validations: Vec<Validation>,
    /// By key.
    pub audit_annotations: Vec<(String, Expression)>,
    pub mutations: Vec<Mutation>,
}

pub(super) struct Validation {
    pub condition: Expression,
    pub message_expression: Option<Expression>,
    /// For when there is no `messageExpression`, or it gives no usable text.
    pub message: String,
    pub reason: String,
}

pub(super) enum Mutation {
    ApplyConfiguration(Expression),
    JsonPatch(Expression),
}

pub(super) struct Binding {
    pub name: String,
    pub criteria: Criteria,
    pub param_ref: Option<ParamRef>,
    /// `validationActions`
    pub actions: Vec<String>,
}

impl Policy {
    pub fn compile(name: &str, spec: Value) -> Self {
        let param_kind = ParamKind::of(&spec["paramKind"]);
        let mut compiler = Compiler::new(param_kind.is_some(), true);
        let variables = items(&spec["variables"]).iter().map(|variable| {
            let name = text(&variable["name"]).to_owned();
            let program = compiler.add_variable(&name, text(&variable["expression"]));
            Variable { name, program }
        });
        let variables = variables.collect();
        let annotation = |one: &Value| {
            let value = Expression::new(&compiler, &one["valueExpression"], Role::AuditAnnotation);
            (text(&one["key"]).to_owned(), value)
        };
        let list = |field: &str| items(&spec[field]).iter();
        Self {
            name: name.to_owned(),
            criteria: Criteria::of_resources(&spec["matchConstraints"]),
            conditions: Conditions::new(&spec["matchConditions"], param_kind.is_some()),
            param_kind,
            variables,
            ignores_failures: spec["failurePolicy"] == "Ignore",
            validations: list("validations")
                .map(|one| Validation::compile(&compiler, one))
                .collect(),
            audit_annotations: list("auditAnnotations").map(annotation).collect(),
            mutations: list("mutations")
                .map(|one| Mutation::compile(&compiler, one))
                .collect(),
            spec,
        }
    }

    pub fn scope<'a>(
        &'a self,
        versioned: &'a Versioned,
        namespace: &'a Value,
        params: &'a Value,
    ) -> Scope<'a> {
        Scope::new(Inputs {
            namespace,
            params: self.param_kind.as_ref().map(|_| params),
            variables: Some(&self.variables),
            ..versioned.inputs()
        })
    }
}

impl Validation {
    fn compile(compiler: &Compiler, validation: &Value) -> Self {
        let (source, message) = (&validation["expression"], &validation["messageExpression"]);
        Self {
            condition: Expression::new(compiler, source, Role::Condition),
            message_expression: (!text(message).is_empty())
                .then(|| Expression::new(compiler, message, Role::Message)),
            message: match text(&validation["message"]).trim() {
                "" => format!("failed expression: {}", text(source).trim()),
                message => message.to_owned(),
            },
            reason: text(&validation["reason"]).to_owned(),
        }
    }
}

impl Mutation {
    fn compile(compiler: &Compiler, mutation: &Value) -> Self {
        let compile =
            |field: &str, role| Expression::new(compiler, &mutation[field]["expression"], role);
        match text(&mutation["patchType"]) {
            "JSONPatch" => Self::JsonPatch(compile("jsonPatch", Role::JsonPatch)),
            _ => Self::ApplyConfiguration(compile("applyConfiguration", Role::ApplyConfiguration)),
        }
    }
}

impl Binding {
    pub fn compile(name: &str, spec: &Value) -> Self {
        let actions = items(&spec["validationActions"]).iter();
        Self {
            name: name.to_owned(),
            criteria: Criteria::of_resources(&spec["matchResources"]),
            param_ref: ParamRef::of(&spec["paramRef"]),
            actions: actions.map(|action| text(action).to_owned()).collect(),
        }
    }
}
