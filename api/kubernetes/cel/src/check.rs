//! The type checker. It turns the parser's tree into a `Node` tree, and stops at the first error.

use super::environment::Environment;
use super::library;
use super::node::{Access, Constant, Element, Implementation, Node};
use super::parse::{MAX_NESTING, too_deep};
use super::schema::is_reserved;
use super::typing::{Object, Type};
use super::{pattern, time};
use cel_parser::IdedExpr;
use cel_parser::common::ast::{
    CallExpr, EntryExpr, Expr, IdedEntryExpr, ListExpr, LiteralValue, StructExpr, operators,
};
use std::sync::Arc;

/// The types that an expression can name, as in `type(x) == string`.
const TYPE_NAMES: [&str; 19] = [
    "bool",
    "int",
    "uint",
    "double",
    "string",
    "bytes",
    "list",
    "map",
    "null_type",
    "type",
    "optional_type",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
    "net.IP",
    "net.CIDR",
    "kubernetes.Quantity",
    "kubernetes.URL",
    "kubernetes.Semver",
    "kubernetes.NamedFormat",
];
/// The segments of the longest name of a type, a variable or a namespace of functions.
const MAX_NAME_SEGMENTS: usize = 3;

pub(super) struct Problem {
    /// Of the parser's node.
    pub id: u64,
    pub message: String,
}

pub(super) type Checked = Result<(Node, Type), Problem>;

pub(super) struct Checker<'e> {
    pub environment: &'e Environment,
    /// The variables of the enclosing macros, innermost last.
    pub locals: Vec<(String, Type)>,
    /// The environment's variables that the expression refers to.
    pub used: Vec<&'static str>,
    depth: usize,
    /// Literals may mix types in the arguments of `format`.
    in_format: bool,
}

impl<'e> Checker<'e> {
    pub fn new(environment: &'e Environment) -> Self {
        Self {
            environment,
            locals: Vec::new(),
            used: Vec::new(),
            depth: 0,
            in_format: false,
        }
    }

    pub fn check(&mut self, syntax: &IdedExpr) -> Checked {
        let id = syntax.id;
        // The measure of the tokens leaves out a few levels, such as that of `!` before a bracket.
        if self.depth > 2 * MAX_NESTING {
            return Err(problem(id, too_deep()));
        }
        if let Some(found) = self.resolve(syntax) {
            return Ok(found);
        }
        self.depth += 1;
        let checked = match &syntax.expr {
            Expr::Literal(value) => Ok(literal(value)),
            Expr::Ident(name) => Err(undeclared(id, name)),
            Expr::Select(select) if select.test => {
                self.select(id, Access::Test, &select.operand, &select.field)
            }
            Expr::Select(select) => {
                self.select(id, Access::Required, &select.operand, &select.field)
            }
            Expr::Call(call) => self.call(id, call),
            Expr::List(list) => self.list(list),
            Expr::Map(map) => self.map(&map.entries),
            Expr::Struct(object) => self.object(id, object),
            Expr::Comprehension(expansion) => self.standard_macro(id, expansion),
            Expr::Unspecified => Err(problem(id, "unsupported expression")),
        };
        self.depth -= 1;
        checked.map(|(node, ty)| (node, ty.bounded()))
    }

    pub fn check_bool(&mut self, syntax: &IdedExpr) -> Result<Node, Problem> {
        let (node, ty) = self.check(syntax)?;
        match ty.join(&Type::BOOL) {
            Some(_) => Ok(node),
            None => Err(mismatch(syntax.id, &Type::BOOL, &ty)),
        }
    }

    /// A variable or a type, whose name may have dots.
    fn resolve(&mut self, syntax: &IdedExpr) -> Option<(Node, Type)> {
        let name = qualified_name(syntax, MAX_NAME_SEGMENTS)?;
        let root = name.split('.').next()?;
        if let Some(index) = self.locals.iter().rposition(|(local, _)| local == root) {
            let node = Node::Variable(self.environment.variables.len() + index);
            return (root == name).then(|| (node, self.locals[index].1.clone()));
        }
        let name = name.trim_start_matches('.');
        if let Some(slot) = self.environment.slot(name) {
            let variable = &self.environment.variables[slot];
            if !self.used.contains(&variable.name) {
                self.used.push(variable.name);
            }
            return Some((Node::Variable(slot), variable.ty.clone().bounded()));
        }
        let name = TYPE_NAMES.into_iter().find(|known| *known == name)?;
        Some((Node::Constant(Constant::Type(name)), Type::Named("type")))
    }

    fn select(&mut self, id: u64, access: Access, operand: &IdedExpr, field: &str) -> Checked {
        let (operand, ty) = self.check(operand)?;
        let found = match without_optional(&ty) {
            Type::Map(_, value) => Type::clone(value),
            Type::Object(object) => field_type(id, object, field)?,
            dynamic @ (Type::Dyn | Type::Unknown) => dynamic.clone(),
            other => {
                let message = format!("type '{other}' does not support field selection");
                return Err(problem(id, message));
            }
        };
        let key = Node::Constant(Constant::String(field.to_owned()));
        let node = Node::Access(access, Box::new([operand, key]));
        Ok((node, accessed(access, &ty, found)))
    }

    fn call(&mut self, id: u64, call: &CallExpr) -> Checked {
        let name = call.func_name.trim_start_matches('.');
        if let (operators::OPT_SELECT, [operand, field]) = (name, call.args.as_slice())
            && let Expr::Literal(LiteralValue::String(field)) = &field.expr
        {
            return self.select(id, Access::Optional, operand, field.inner());
        }
        let Some(target) = call.target.as_deref() else {
            return self.function(id, name, None, &call.args);
        };
        if let Some(checked) = self.extension_macro(target, name, &call.args) {
            return checked;
        }
        let namespace = qualified_name(target, MAX_NAME_SEGMENTS).unwrap_or_default();
        let qualified = format!("{namespace}.{name}");
        if library::function(&qualified).is_some()
            && (namespace != "jsonpatch" || self.environment.patches)
        {
            return self.function(id, &qualified, None, &call.args);
        }
        self.function(id, name, Some(target), &call.args)
    }

    fn function(
        &mut self,
        id: u64,
        name: &str,
        target: Option<&IdedExpr>,
        arguments: &[IdedExpr],
    ) -> Checked {
        let (mut nodes, mut types) = (Vec::new(), Vec::new());
        let in_format = self.in_format;
        self.in_format |= name == "format";
        for argument in target.into_iter().chain(arguments) {
            let (node, ty) = self.check(argument)?;
            nodes.push(node);
            types.push(ty);
        }
        self.in_format = in_format;
        let function = library::function(name).ok_or_else(|| undeclared(id, name))?;
        let Some((libraries, result)) = function.resolve(target.is_some(), &types) else {
            return Err(no_overload(id, name, target.is_some(), &types));
        };
        if let (Some(Node::Constant(Constant::String(text))), Some(last)) =
            (nodes.last(), arguments.last())
            && is_malformed_argument(name, text)
        {
            return Err(problem(last.id, format!("invalid {name} argument")));
        }
        // The sum of an empty list has the type of the elements, which only the checker knows.
        if let ("sum", Type::Named(element)) = (name, &result) {
            nodes.push(Node::Constant(Constant::Type(element)));
        }
        Ok((lower(function.name, libraries, nodes), result))
    }

    fn list(&mut self, list: &ListExpr) -> Checked {
        let (mut elements, mut common) = (Vec::new(), Type::Unknown);
        for (index, syntax) in list.elements.iter().enumerate() {
            let optional = list.optional_indices.binary_search(&index).is_ok();
            elements.push(self.element(syntax, optional, &mut common)?);
        }
        Ok((Node::List(elements), Type::list(common)))
    }

    fn map(&mut self, entries: &[IdedEntryExpr]) -> Checked {
        let (mut nodes, mut keys, mut values) = (Vec::new(), Type::Unknown, Type::Unknown);
        for entry in entries {
            if let EntryExpr::MapEntry(entry) = &entry.expr {
                let key = self.element(&entry.key, false, &mut keys)?.node;
                nodes.push((
                    key,
                    self.element(&entry.value, entry.optional, &mut values)?,
                ));
            }
        }
        Ok((Node::Map(nodes), Type::map(keys, values)))
    }

    /// `Object.spec{replicas: 1}` or `JSONPatch{op: "add"}`. Its value is a map.
    fn object(&mut self, id: u64, syntax: &StructExpr) -> Checked {
        let name = syntax.type_name.as_str();
        let object = patch_type(name).filter(|_| self.environment.patches);
        let object = object.ok_or_else(|| undeclared(id, name))?;
        let mut nodes = Vec::new();
        for entry in &syntax.entries {
            if let EntryExpr::StructField(field) = &entry.expr {
                let mut ty = field_type(entry.id, &object, &field.field)?;
                let key = Node::Constant(Constant::String(field.field.clone()));
                nodes.push((key, self.element(&field.value, field.optional, &mut ty)?));
            }
        }
        Ok((Node::Map(nodes), Type::Object(object)))
    }

    /// Checks a part of a literal, whose type must fit that of the parts before it.
    fn element(
        &mut self,
        syntax: &IdedExpr,
        optional: bool,
        common: &mut Type,
    ) -> Result<Element, Problem> {
        let (node, ty) = self.check(syntax)?;
        let ty = match &ty {
            Type::Optional(value) if optional => value,
            Type::Dyn | Type::Unknown => &ty,
            _ if optional => return Err(mismatch(syntax.id, &Type::optional(ty.clone()), &ty)),
            _ => &ty,
        };
        *common = match common.join(ty) {
            Some(joined) => joined.bounded(),
            None if self.in_format => Type::Dyn,
            None => return Err(mismatch(syntax.id, common, ty)),
        };
        Ok(Element { node, optional })
    }
}

/// Operators that do not simply evaluate all their operands have nodes of their own.
fn lower(name: &'static str, libraries: Vec<Implementation>, nodes: Vec<Node>) -> Node {
    let pair: fn(Box<[Node; 2]>) -> Node = match name {
        operators::LOGICAL_AND => |pair| Node::Logical(false, pair),
        operators::LOGICAL_OR => |pair| Node::Logical(true, pair),
        operators::INDEX => |pair| Node::Access(Access::Required, pair),
        operators::OPT_INDEX => |pair| Node::Access(Access::Optional, pair),
        "or" => |pair| Node::Otherwise(false, pair),
        "orValue" => |pair| Node::Otherwise(true, pair),
        operators::CONDITIONAL => {
            let lowered = nodes.try_into().map(Node::Conditional);
            return lowered.expect("the signature has three parameters");
        }
        _ => return Node::Call(name, libraries, nodes),
    };
    pair(
        nodes
            .try_into()
            .expect("the signatures have two parameters"),
    )
}

/// The type of a literal of a mutating admission policy, if the name is that of one.
pub(super) fn patch_type(name: &str) -> Option<Arc<Object>> {
    if name == "Object" || name.starts_with("Object.") {
        let name = name.to_owned();
        return Some(Arc::new(Object { name, fields: None }));
    }
    let fields = [("op path from", Type::STRING), ("value", Type::Dyn)];
    match Type::object("JSONPatch", &fields) {
        Type::Object(object) if object.name == name => Some(object),
        _ => None,
    }
}

fn literal(value: &LiteralValue) -> (Node, Type) {
    let (constant, name) = match value {
        LiteralValue::Null => (Constant::Null, "null"),
        LiteralValue::Boolean(value) => (Constant::Bool(*value.inner()), "bool"),
        LiteralValue::Int(value) => (Constant::Int(*value.inner()), "int"),
        LiteralValue::UInt(value) => (Constant::Uint(*value.inner()), "uint"),
        LiteralValue::Double(value) => (Constant::Double(*value.inner()), "double"),
        LiteralValue::String(value) => (Constant::String(value.inner().to_owned()), "string"),
        LiteralValue::Bytes(value) => (Constant::Bytes(value.inner().to_vec()), "bytes"),
    };
    (Node::Constant(constant), Type::Named(name))
}

fn is_malformed_argument(function: &str, text: &str) -> bool {
    match function {
        "duration" => time::parse_duration(text).is_none(),
        "timestamp" => time::parse_timestamp(text).is_none(),
        "matches" | "find" | "findAll" => pattern::is_malformed(text),
        _ => false,
    }
}

fn qualified_name(syntax: &IdedExpr, max_segments: usize) -> Option<String> {
    match &syntax.expr {
        Expr::Ident(name) => Some(name.clone()),
        Expr::Select(select) if !select.test && max_segments > 1 => {
            let operand = qualified_name(&select.operand, max_segments - 1)?;
            Some(format!("{operand}.{}", select.field))
        }
        _ => None,
    }
}

/// A reserved word such as `namespace` needs no escape after a dot.
fn field_type(id: u64, object: &Object, name: &str) -> Result<Type, Problem> {
    let Some(fields) = &object.fields else {
        return Ok(Type::Dyn);
    };
    let escaped = || {
        fields
            .get(&format!("__{name}__"))
            .filter(|_| is_reserved(name))
    };
    let found = fields.get(name).or_else(escaped).cloned();
    found.ok_or_else(|| problem(id, format!("undefined field '{name}'")))
}

fn without_optional(ty: &Type) -> &Type {
    match ty {
        Type::Optional(value) => value,
        other => other,
    }
}

/// After an optional step, every further step is optional too.
fn accessed(access: Access, operand: &Type, found: Type) -> Type {
    match (access, operand) {
        (Access::Test, _) => Type::BOOL,
        (Access::Optional, _) | (_, Type::Optional(_)) => Type::optional(found),
        _ => found,
    }
}

pub(super) fn problem(id: u64, message: impl Into<String>) -> Problem {
    let message = message.into();
    Problem { id, message }
}

pub(super) fn mismatch(id: u64, expected: &Type, found: &Type) -> Problem {
    problem(
        id,
        format!("expected type '{expected}' but found '{found}'"),
    )
}

fn undeclared(id: u64, name: &str) -> Problem {
    problem(id, format!("undeclared reference to '{name}'"))
}

fn no_overload(id: u64, name: &str, has_target: bool, types: &[Type]) -> Problem {
    let mut names = types.iter().map(Type::to_string);
    let target = has_target.then(|| names.next()).flatten();
    let target = target.map_or_default(|target| target + ".");
    let arguments = names.collect::<Vec<_>>().join(", ");
    let message =
        format!("found no matching overload for '{name}' applied to '{target}({arguments})'");
    problem(id, message)
}
