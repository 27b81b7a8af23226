//! The interpreter. Every node is charged to the budget before it is evaluated.

use super::budget::{Budget, ELEMENT, UNIT};
use super::error::{Error, failed};
use super::library;
use super::node::{Access, Binding, Constant, Element, Fold, Implementation, Loop, Node};
use super::scope::Scope;
use super::value::{Entries, List, Outcome, Text, Value, insert};

/// The levels of lists, maps and optionals that an expression may build. Comparing and dropping a value recurse over them.
const MAX_VALUE_DEPTH: usize = 250;

pub(super) fn run<'a>(
    root: &'a Node,
    slots: Vec<Value<'a>>,
    scope: &mut Scope<'a>,
    budget: &mut Budget,
) -> Outcome<'a> {
    let mut evaluator = Evaluator {
        slots,
        scope,
        budget,
    };
    evaluator.evaluate(root)
}

struct Evaluator<'a, 'b> {
    slots: Vec<Value<'a>>,
    scope: &'b mut Scope<'a>,
    budget: &'b mut Budget,
}

/// What a loop runs over. A list is not copied, because the loop may end early.
enum Range<'a> {
    List(List<'a>),
    Map(Vec<(Value<'a>, Value<'a>)>),
}

impl<'a> Evaluator<'a, '_> {
    fn evaluate(&mut self, node: &'a Node) -> Outcome<'a> {
        let cheap = matches!(
            node,
            Node::Constant(_) | Node::Logical(..) | Node::Conditional(_)
        );
        self.budget.charge(if cheap { 1 } else { UNIT })?;
        self.scope.depth += 1;
        let value = match node {
            Node::Constant(constant) => self.constant(constant),
            Node::Variable(slot) => Ok(self.slots[*slot].clone()),
            Node::Access(access, pair) => self.access(*access, pair),
            Node::Logical(decisive, pair) => self.logical(*decisive, pair),
            Node::Conditional(nodes) => self.conditional(nodes),
            Node::Call(name, libraries, arguments) => self.call(name, libraries, arguments),
            Node::List(elements) => self.list(elements),
            Node::Map(entries) => self.map(entries),
            Node::Loop(spec) => self.comprehension(spec),
            Node::Bind(binding, pair) => self.bind(*binding, pair),
            Node::Otherwise(unwraps, pair) => self.otherwise(*unwraps, pair),
        };
        self.scope.depth -= 1;
        let value = value?;
        if value.depth() > MAX_VALUE_DEPTH {
            return Err(too_deep());
        }
        Ok(value)
    }

    fn condition(&mut self, node: &'a Node) -> Result<bool, Error> {
        match self.evaluate(node)? {
            Value::Bool(value) => Ok(value),
            _ => Err(Error::NoOverload),
        }
    }

    fn conditional(&mut self, nodes: &'a [Node; 3]) -> Outcome<'a> {
        let branch = if self.condition(&nodes[0])? { 1 } else { 2 };
        self.evaluate(&nodes[branch])
    }

    fn constant(&mut self, constant: &'a Constant) -> Outcome<'a> {
        Ok(match constant {
            Constant::Null => Value::Null,
            Constant::Bool(value) => Value::Bool(*value),
            Constant::Int(value) => Value::Int(*value),
            Constant::Uint(value) => Value::Uint(*value),
            Constant::Double(value) => Value::Double(*value),
            Constant::String(text) => Value::String(Text::Borrowed(text)),
            Constant::Bytes(bytes) => {
                self.budget.charge(UNIT + bytes.len())?;
                Value::Bytes(bytes.as_slice().into())
            }
            Constant::Type(name) => Value::Type(name),
        })
    }

    fn access(&mut self, mut access: Access, pair: &'a [Node; 2]) -> Outcome<'a> {
        let mut operand = self.evaluate(&pair[0])?;
        if let Value::Optional(inner) = &operand {
            if access == Access::Required {
                access = Access::Optional;
            }
            operand = inner.as_deref().cloned().unwrap_or(Value::Null);
        }
        let key = self.evaluate(&pair[1])?;
        let found = match (&operand, key.whole_number()) {
            (Value::Map(map), _) => map.get(&key, self.budget)?.or_else(|| map.fallback()),
            (Value::Variables, _) => self.scope.variable(&key, self.budget)?,
            (Value::List(list), Some(index)) => {
                let index = usize::try_from(index).ok().filter(|at| *at < list.len());
                index.map(|at| list.get(at, self.budget)).transpose()?
            }
            _ => None,
        };
        match (access, found) {
            (Access::Test, found) => Ok(Value::Bool(found.is_some())),
            (Access::Optional, found) => Ok(Value::optional(found)),
            (Access::Required, Some(value)) => Ok(value),
            (Access::Required, None) => {
                let key = key.describe();
                self.budget.charge(key.len())?;
                Err(failed(match operand {
                    Value::List(_) => format!("index out of bounds: {key}"),
                    _ => format!("no such key: {key}"),
                }))
            }
        }
    }

    /// An error on one side does not matter if the other side decides the result.
    fn logical(&mut self, decisive: bool, pair: &'a [Node; 2]) -> Outcome<'a> {
        let mut undecided = Ok(Value::Bool(!decisive));
        for node in pair {
            if decides(self.condition(node), decisive, &mut undecided)? {
                return Ok(Value::Bool(decisive));
            }
        }
        undecided
    }

    fn call(&mut self, name: &str, libraries: &[Implementation], nodes: &'a [Node]) -> Outcome<'a> {
        let mut arguments = Vec::with_capacity(nodes.len());
        for node in nodes {
            arguments.push(self.evaluate(node)?);
        }
        for library in libraries {
            match library(name, &arguments, self.budget) {
                Err(Error::NoOverload) => {}
                outcome => return outcome,
            }
        }
        Err(Error::NoOverload)
    }

    fn element(&mut self, element: &'a Element) -> Result<Option<Value<'a>>, Error> {
        match self.evaluate(&element.node)? {
            value if !element.optional => Ok(Some(value)),
            Value::Optional(value) => Ok(value.as_deref().cloned()),
            _ => Err(Error::NoOverload),
        }
    }

    fn list(&mut self, elements: &'a [Element]) -> Outcome<'a> {
        self.budget.charge_each(elements.len(), ELEMENT)?;
        let mut values = Vec::with_capacity(elements.len());
        for element in elements {
            values.extend(self.element(element)?);
        }
        Ok(Value::list(values))
    }

    fn map(&mut self, nodes: &'a [(Node, Element)]) -> Outcome<'a> {
        let mut entries = Entries::new();
        for (key, value) in nodes {
            let key = self.evaluate(key)?;
            if let Some(value) = self.element(value)? {
                insert(&mut entries, key, value, self.budget)?;
            }
        }
        Ok(Value::map(entries))
    }

    fn bind(&mut self, binding: Binding, pair: &'a [Node; 2]) -> Outcome<'a> {
        let value = match self.evaluate(&pair[0])? {
            value if binding == Binding::Plain => value,
            Value::Optional(Some(value)) => Value::clone(&value),
            Value::Optional(None) => return Ok(Value::Optional(None)),
            _ => return Err(Error::NoOverload),
        };
        self.slots.push(value);
        let result = self.evaluate(&pair[1]);
        self.slots.pop();
        match binding {
            Binding::OptMap => Ok(Value::optional(Some(result?))),
            Binding::Plain | Binding::OptFlatMap => result,
        }
    }

    fn otherwise(&mut self, unwraps: bool, pair: &'a [Node; 2]) -> Outcome<'a> {
        match self.evaluate(&pair[0])? {
            Value::Optional(Some(value)) if unwraps => Ok(Value::clone(&value)),
            Value::Optional(None) => self.evaluate(&pair[1]),
            present @ Value::Optional(_) => Ok(present),
            _ => Err(Error::NoOverload),
        }
    }

    fn comprehension(&mut self, spec: &'a Loop) -> Outcome<'a> {
        let (length, range) = match self.evaluate(&spec.range)? {
            Value::List(list) => (list.len(), Range::List(list)),
            Value::Map(map) => (map.len(), Range::Map(map.entries(self.budget)?)),
            _ => return Err(Error::NoOverload),
        };
        let outer = self.slots.len();
        let result = match spec.fold {
            Fold::All | Fold::Exists => self.quantify(spec, &range, length),
            _ => self.collect(spec, &range, length),
        };
        self.slots.truncate(outer);
        result
    }

    /// Replaces the slots from `outer` on with the variables of one iteration.
    fn enter(
        &mut self,
        spec: &Loop,
        range: &Range<'a>,
        index: usize,
        outer: usize,
    ) -> Result<(), Error> {
        self.budget.charge(UNIT)?;
        self.slots.truncate(outer);
        match range {
            Range::List(list) => {
                let position = Value::Int(index as i64);
                self.slots.extend(spec.two_variables.then_some(position));
                self.slots.push(list.get(index, self.budget)?);
            }
            Range::Map(entries) => {
                let (key, value) = &entries[index];
                self.slots.push(key.clone());
                self.slots.extend(spec.two_variables.then(|| value.clone()));
            }
        }
        Ok(())
    }

    fn quantify(&mut self, spec: &'a Loop, range: &Range<'a>, length: usize) -> Outcome<'a> {
        let (outer, decisive) = (self.slots.len(), spec.fold == Fold::Exists);
        let mut undecided = Ok(Value::Bool(!decisive));
        for index in 0..length {
            self.enter(spec, range, index, outer)?;
            if decides(self.condition(&spec.body), decisive, &mut undecided)? {
                return Ok(Value::Bool(decisive));
            }
        }
        undecided
    }

    fn collect(&mut self, spec: &'a Loop, range: &Range<'a>, length: usize) -> Outcome<'a> {
        let outer = self.slots.len();
        let (mut count, mut values, mut keyed) = (0, Vec::new(), Vec::new());
        let mut entries = Entries::new();
        for index in 0..length {
            self.enter(spec, range, index, outer)?;
            if let Some(filter) = &spec.filter
                && !self.condition(filter)?
            {
                continue;
            }
            let first = self.slots[outer].clone();
            match (spec.fold, self.evaluate(&spec.body)?) {
                (Fold::ExistsOne, Value::Bool(holds)) => count += usize::from(holds),
                (Fold::List, value) => values.push(value),
                (Fold::SortBy, key) => keyed.push((key, first)),
                (Fold::Map, value) => self.insert_new(&mut entries, first, value)?,
                (Fold::MapEntries, Value::Map(map)) => {
                    for (key, value) in map.entries(self.budget)? {
                        self.insert_new(&mut entries, key, value)?;
                    }
                }
                _ => return Err(Error::NoOverload),
            }
        }
        match spec.fold {
            Fold::ExistsOne => Ok(Value::Bool(count == 1)),
            Fold::List => Ok(Value::list(values)),
            Fold::SortBy => library::sort_by_key(keyed, self.budget),
            _ => Ok(Value::map(entries)),
        }
    }

    fn insert_new(
        &mut self,
        entries: &mut Entries<'a>,
        key: Value<'a>,
        value: Value<'a>,
    ) -> Result<(), Error> {
        if insert(entries, key.clone(), value, self.budget)? {
            return Ok(());
        }
        let key = key.describe();
        Err(failed(format!("insert failed: key {key} already exists")))
    }
}

/// Whether an operand of `&&`, `||`, `all` or `exists` decides the result. The first error is kept in `undecided`.
fn decides(
    operand: Result<bool, Error>,
    decisive: bool,
    undecided: &mut Outcome,
) -> Result<bool, Error> {
    match operand {
        Ok(value) => return Ok(value == decisive),
        Err(error) if error.ends_evaluation() => return Err(error),
        Err(error) if undecided.is_ok() => *undecided = Err(error),
        Err(_) => {}
    }
    Ok(false)
}

fn too_deep() -> Error {
    failed(format!(
        "value is nested more than {MAX_VALUE_DEPTH} levels deep"
    ))
}
