//! The environment of admission policies and of webhooks' match conditions.

use super::check::patch_type;
use super::environment::Environment;
use super::program::Program;
use super::resource_type;
use super::schema::is_reserved;
use super::typing::Type;
use schema::Schema;
use std::sync::{Arc, LazyLock};

/// The field that an expression stands in, which decides its result and some of its variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A validation or a match condition.
    Condition,
    Message,
    AuditAnnotation,
    Variable,
    ApplyConfiguration,
    JsonPatch,
}

/// Compiles the expressions of one policy or webhook.
pub struct Compiler {
    /// The type of `object` and `oldObject`.
    object: Type,
    params: Option<Type>,
    /// The type of `variables`.
    variables: Option<Type>,
}

static REQUEST: LazyLock<Type> = LazyLock::new(request);
static NAMESPACE: LazyLock<Type> = LazyLock::new(namespace);

impl Compiler {
    pub fn new(has_params: bool, has_variables: bool) -> Self {
        Self {
            object: Type::Dyn,
            params: has_params.then_some(Type::Dyn),
            variables: has_variables.then(|| Type::object("kubernetes.variables", &[])),
        }
    }

    /// Gives `object` and `params` the types of their schemas. That is only for warnings: an evaluation knows no schema.
    #[must_use]
    pub fn typed(mut self, object: &Schema, params: Option<&Schema>) -> Self {
        self.object = resource_type::of(object);
        self.params = params.map(resource_type::of).or(self.params);
        self
    }

    /// The expression's first syntax or type error, whatever its result.
    pub fn problem(&self, expression: &str) -> Option<String> {
        Program::compile(expression, &self.environment(Role::Variable)).err()
    }

    pub fn compile(&self, expression: &str, role: Role) -> Result<Program, String> {
        let program = Program::compile(expression, &self.environment(role))
            .map_err(|error| format!("compilation failed: {error}"))?;
        let patch = |name| patch_type(name).map_or(Type::Unknown, Type::Object);
        let (result, expected) = (
            &program.result,
            match role {
                Role::Variable => return Ok(program),
                Role::AuditAnnotation if program.result.is(&Type::NULL) => return Ok(program),
                Role::Condition => Type::BOOL,
                Role::Message | Role::AuditAnnotation => Type::STRING,
                Role::ApplyConfiguration => patch("Object"),
                Role::JsonPatch => Type::list(patch("JSONPatch")),
            },
        );
        if result.is(&expected) {
            Ok(program)
        } else if role == Role::AuditAnnotation {
            Err(format!(
                "must evaluate to one of [string null_type] but got {result}"
            ))
        } else {
            Err(format!("must evaluate to {expected} but got {result}"))
        }
    }

    /// Compiles a variable, which later expressions can then use as `variables.NAME`, even if it has errors.
    pub fn add_variable(&mut self, name: &str, expression: &str) -> Result<Program, String> {
        let compiled = self.compile(expression, Role::Variable).map(|mut program| {
            program.result = variable_type(&program.result);
            program
        });
        if let Some(Type::Object(variables)) = &mut self.variables {
            let ty = compiled.as_ref().map(|program| program.result.clone());
            let fields = Arc::make_mut(variables).fields.get_or_insert_default();
            fields.insert(name.to_owned(), ty.unwrap_or(Type::Dyn));
        }
        compiled
    }

    /// `Scope::new` lists the values in the same order.
    fn environment(&self, role: Role) -> Environment {
        let mut environment = Environment::default()
            .declare("object", self.object.clone(), None)
            .declare("oldObject", self.object.clone(), None)
            .declare("request", REQUEST.clone(), None)
            .declare("namespaceObject", NAMESPACE.clone(), None);
        environment.patches = matches!(role, Role::ApplyConfiguration | Role::JsonPatch);
        if let Some(params) = &self.params {
            environment = environment.declare("params", params.clone(), None);
        }
        if let Some(variables) = &self.variables {
            environment = environment.declare("variables", variables.clone(), None);
        }
        if role == Role::Message {
            return environment;
        }
        let authorizer = Type::Named("kubernetes.authorization.Authorizer");
        let check = Type::Named("kubernetes.authorization.ResourceCheck");
        environment.declare("authorizer", authorizer, None).declare(
            "authorizer.requestResource",
            check,
            None,
        )
    }
}

pub fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && !is_reserved(name)
}

/// Kubernetes keeps only scalar types, and lists and maps of them.
fn variable_type(ty: &Type) -> Type {
    match ty {
        Type::Named(name) if !name.contains('.') && *name != "type" => ty.clone(),
        Type::List(element) => Type::list(variable_type(element)),
        Type::Map(key, value) => Type::map(variable_type(key), variable_type(value)),
        _ => Type::Dyn,
    }
}

fn request() -> Type {
    let strings = |name, fields| Type::object(name, &[(fields, Type::STRING)]);
    let kind = strings("kubernetes.GroupVersionKind", "group version kind");
    let resource = strings("kubernetes.GroupVersionResource", "group version resource");
    let user = [
        ("username uid", Type::STRING),
        ("groups", Type::list(Type::STRING)),
        ("extra", Type::map(Type::STRING, Type::list(Type::STRING))),
    ];
    let fields = [
        ("kind requestKind", kind),
        ("resource requestResource", resource),
        (
            "subResource requestSubResource name namespace operation",
            Type::STRING,
        ),
        ("userInfo", Type::object("kubernetes.UserInfo", &user)),
        ("dryRun", Type::BOOL),
        ("options", Type::Dyn),
    ];
    Type::object("kubernetes.AdmissionRequest", &fields)
}

fn namespace() -> Type {
    let timestamp = Type::Named("timestamp");
    let finalizers = ("finalizers", Type::list(Type::STRING));
    let metadata = [
        (
            "name generateName namespace UID resourceVersion",
            Type::STRING,
        ),
        ("labels annotations", Type::map(Type::STRING, Type::STRING)),
        ("creationTimestamp deletionTimestamp", timestamp.clone()),
        ("deletionGracePeriodSeconds generation", Type::INT),
        finalizers.clone(),
    ];
    let condition = [
        ("status type message reason", Type::STRING),
        ("lastTransitionTime", timestamp),
    ];
    let condition = Type::object("kubernetes.NamespaceCondition", &condition);
    let status = [
        ("conditions", Type::list(condition)),
        ("phase", Type::STRING),
    ];
    let fields = [
        (
            "metadata",
            Type::object("kubernetes.NamespaceMetadata", &metadata),
        ),
        (
            "spec",
            Type::object("kubernetes.NamespaceSpec", &[finalizers]),
        ),
        (
            "status",
            Type::object("kubernetes.NamespaceStatus", &status),
        ),
    ];
    Type::object("kubernetes.Namespace", &fields)
}
