//! A compiled expression.

use super::budget::Budget;
use super::check::Checker;
use super::environment::Environment;
use super::error::Error;
use super::node::Node;
use super::scope::Scope;
use super::typing::Type;
use super::value::Value;
use super::{estimate, evaluate, parse};

#[derive(Debug)]
pub struct Program {
    root: Node,
    declared: usize,
    used: Vec<&'static str>,
    pub result: Type,
    /// The cost on the largest input that the variables' schemas allow, in Kubernetes' units. Unknown sizes count as zero.
    pub estimated_cost: u64,
}

impl Program {
    /// The error is the first one found, as cel-go prints it: `ERROR: <input>:1:5: undefined field 'z'`, and the line.
    pub fn compile(source: &str, environment: &Environment) -> Result<Self, String> {
        let syntax = parse::parse(source)?;
        let mut checker = Checker::new(environment);
        let (root, result) = checker
            .check(&syntax)
            .map_err(|problem| parse::report_at_node(source, problem.id, &problem.message))?;
        Ok(Self {
            estimated_cost: estimate::cost(&root, environment),
            declared: environment.variables.len(),
            used: checker.used,
            root,
            result,
        })
    }

    pub fn uses(&self, variable: &str) -> bool {
        self.used.contains(&variable)
    }

    /// `variables` are in the order of their declarations. Missing ones are null.
    pub fn evaluate<'a>(
        &'a self,
        variables: &[Value<'a>],
        budget: &mut Budget,
    ) -> Result<Value<'a>, Error> {
        budget.begin_expression();
        self.run(variables.to_vec(), &mut Scope::default(), budget)
    }

    pub(super) fn run<'a>(
        &'a self,
        mut slots: Vec<Value<'a>>,
        scope: &mut Scope<'a>,
        budget: &mut Budget,
    ) -> Result<Value<'a>, Error> {
        slots.resize(self.declared, Value::Null);
        evaluate::run(&self.root, slots, scope, budget)
    }
}
