//! Estimates an expression's cost on the largest input, with Kubernetes' prices. Where Kubernetes knows more, or assumes that a size is
//! unlimited, this takes the low side, so that it refuses nothing that Kubernetes accepts. The runtime budget is the actual guard.

use super::environment::Environment;
use super::node::{Access, Constant, Fold, Loop, Node};
use super::schema::{Schema, unescape};
use super::typing::Type;

/// A limit counts as exceeded when the estimate is this many times as large, which leaves room for differences from cel-go's estimate.
const TOLERANCE: u64 = 2;

pub(super) fn exceeds(estimate: u64, limit: u64) -> bool {
    estimate > limit * TOLERANCE
}

pub(super) fn cost(root: &Node, environment: &Environment) -> u64 {
    let variables = environment.variables.iter();
    let schemas = variables.map(|variable| variable.schema.as_deref());
    let slots = schemas.map(|schema| Bound::of(schema.unwrap_or(Schema::untyped())));
    let mut estimator = Estimator {
        slots: slots.collect(),
    };
    // The conversion saturates.
    estimator.estimate(root).0 as u64
}

/// What is known about a value.
#[derive(Clone, Copy)]
struct Bound<'s> {
    /// Bytes, items or entries.
    size: f64,
    is_list: bool,
    schema: &'s Schema,
}

impl<'s> Bound<'s> {
    fn of(schema: &'s Schema) -> Self {
        Self {
            size: schema.max_size as f64,
            is_list: matches!(schema.ty, Some(Type::List(_))),
            schema,
        }
    }

    fn sized(size: f64, is_list: bool) -> Self {
        let schema = Schema::untyped();
        Self {
            size,
            is_list,
            schema,
        }
    }

    fn unknown() -> Self {
        Self::sized(0.0, false)
    }

    /// The cost of reading a string of this size.
    fn traversal(self) -> f64 {
        (self.size / 10.0).ceil()
    }
}

struct Estimator<'s> {
    slots: Vec<Bound<'s>>,
}

impl<'s> Estimator<'s> {
    fn estimate(&mut self, node: &Node) -> (f64, Bound<'s>) {
        match node {
            Node::Constant(Constant::String(text)) => {
                (0.0, Bound::sized(text.chars().count() as f64, false))
            }
            Node::Constant(_) => (0.0, Bound::unknown()),
            Node::Variable(slot) => (1.0, self.slots[*slot]),
            Node::Access(access, pair) => {
                let (cost, operand) = self.estimate(&pair[0]);
                let schema = match &pair[1] {
                    Node::Constant(Constant::String(name)) => operand.schema.child(&unescape(name)),
                    _ => operand.schema.element(),
                };
                match access {
                    Access::Test => (cost, Bound::unknown()),
                    _ => (cost + self.estimate(&pair[1]).0 + 1.0, Bound::of(schema)),
                }
            }
            Node::Logical(_, pair) | Node::Otherwise(_, pair) => {
                (self.sum(pair.iter()), Bound::unknown())
            }
            Node::Conditional(nodes) => {
                let [condition, then, otherwise] =
                    nodes.each_ref().map(|node| self.estimate(node).0);
                (condition + then.max(otherwise), Bound::unknown())
            }
            Node::Call(name, _, arguments) => {
                let estimates = arguments.iter().map(|node| self.estimate(node));
                let (costs, bounds): (Vec<f64>, Vec<Bound>) = estimates.unzip();
                let (cost, result) = call(name, &bounds);
                (cost + costs.iter().sum::<f64>(), result)
            }
            Node::List(elements) => {
                let cost = self.sum(elements.iter().map(|element| &element.node));
                (cost + 10.0, Bound::sized(elements.len() as f64, true))
            }
            Node::Map(entries) => {
                let cost = self.sum(entries.iter().flat_map(|(key, value)| [key, &value.node]));
                (cost + 30.0, Bound::sized(entries.len() as f64, false))
            }
            Node::Loop(spec) => self.comprehension(spec),
            Node::Bind(_, pair) => {
                let (cost, bound) = self.estimate(&pair[0]);
                self.slots.push(bound);
                let body = self.estimate(&pair[1]).0;
                self.slots.pop();
                (cost + body, Bound::unknown())
            }
        }
    }

    fn sum<'n>(&mut self, nodes: impl Iterator<Item = &'n Node>) -> f64 {
        nodes.map(|node| self.estimate(node).0).sum()
    }

    fn comprehension(&mut self, spec: &Loop) -> (f64, Bound<'s>) {
        let (range_cost, range) = self.estimate(&spec.range);
        let outer = self.slots.len();
        if spec.two_variables || !range.is_list {
            self.slots.push(Bound::unknown());
        }
        if spec.two_variables || range.is_list {
            self.slots.push(Bound::of(range.schema.element()));
        }
        let body = self.sum(spec.filter.iter().chain([&spec.body]));
        self.slots.truncate(outer);
        // The cost of the accumulator in cel-go's expansion of the macro.
        let (step, result) = match spec.fold {
            Fold::All => (3.0, Bound::unknown()),
            Fold::Exists => (4.0, Bound::unknown()),
            Fold::List | Fold::SortBy => (12.0, Bound::sized(range.size, true)),
            Fold::ExistsOne | Fold::Map | Fold::MapEntries => (2.0, Bound::unknown()),
        };
        let cost = range_cost + range.size * (body + step) + 1.0;
        (cost.min(u64::MAX as f64), result)
    }
}

/// The cost of a call without that of its arguments, and its result.
fn call<'s>(name: &str, arguments: &[Bound<'s>]) -> (f64, Bound<'s>) {
    let cost = match (name, arguments) {
        ("_==_" | "_!=_" | "_<_" | "_<=_" | "_>_" | "_>=_", [a, b]) => {
            a.traversal().min(b.traversal())
        }
        ("_+_", [a, b]) => {
            let sum = Bound::sized(a.size + b.size, a.is_list || b.is_list);
            return (if sum.is_list { 1.0 } else { sum.traversal() }, sum);
        }
        ("@in", [_, list]) | ("includes", [list, _]) if list.is_list => list.size,
        ("matches" | "find" | "findAll", [text, pattern, ..]) => {
            text.traversal() * (pattern.size / 4.0).ceil()
        }
        ("contains", [text, part]) => text.traversal() * part.traversal(),
        ("startsWith" | "endsWith", [_, part]) => part.traversal(),
        ("lowerAscii" | "upperAscii" | "trim" | "substring", [text, ..]) => {
            return (text.traversal(), Bound::sized(text.size, false));
        }
        ("split", [text, _]) => return (2.0 * text.traversal(), Bound::sized(text.size, true)),
        ("replace" | "split", [text, ..]) => 2.0 * text.traversal(),
        ("isSorted" | "sum" | "min" | "max" | "indexOf" | "lastIndexOf", [list, ..])
            if list.is_list =>
        {
            list.size * (1.0 + Bound::of(list.schema.element()).traversal())
        }
        (
            "indexOf" | "lastIndexOf" | "url" | "ip" | "isIP" | "cidr" | "isCIDR" | "quantity"
            | "isQuantity" | "semver" | "isSemver",
            [text, ..],
        ) => text.traversal(),
        ("sets.contains" | "sets.intersects" | "sets.equivalent", [a, b]) => a.size * b.size,
        _ => 1.0,
    };
    (cost, Bound::unknown())
}
