//! Checks the macros that bind variables: comprehensions with one or two variables, `sortBy`, `optMap`, `optFlatMap` and `cel.bind`.

use super::check::{Checked, Checker, Problem, mismatch, problem};
use super::node::{Binding, Fold, Loop, Node};
use super::typing::Type;
use cel_parser::IdedExpr;
use cel_parser::common::ast::{ComprehensionExpr, Expr, LiteralValue, operators};

/// A comprehension as it was written.
struct Written<'s> {
    fold: Fold,
    range: &'s IdedExpr,
    variables: Vec<&'s str>,
    filter: Option<&'s IdedExpr>,
    body: &'s IdedExpr,
}

impl Checker<'_> {
    /// The parser expands `all`, `exists`, `exists_one`, `map` and `filter` into loops with an accumulator. This undoes that,
    /// because appending to an accumulator would copy the list at each step.
    pub(super) fn standard_macro(&mut self, id: u64, expansion: &ComprehensionExpr) -> Checked {
        let unexpected = || problem(id, "unsupported macro");
        let (name, step) = call(&expansion.loop_step).ok_or_else(unexpected)?;
        let counts = matches!(
            expansion.accu_init.expr,
            Expr::Literal(LiteralValue::Int(_))
        );
        let (fold, filter, body) = match (name, step) {
            (operators::LOGICAL_AND, [_, body]) => (Fold::All, None, Some(body)),
            (operators::LOGICAL_OR, [_, body]) => (Fold::Exists, None, Some(body)),
            (operators::CONDITIONAL, [body, ..]) if counts => (Fold::ExistsOne, None, Some(body)),
            (operators::CONDITIONAL, [filter, step, _]) => {
                (Fold::List, Some(filter), appended(step))
            }
            _ => (Fold::List, None, appended(&expansion.loop_step)),
        };
        self.comprehension(&Written {
            fold,
            range: &expansion.iter_range,
            variables: vec![&expansion.iter_var],
            filter,
            body: body.ok_or_else(unexpected)?,
        })
    }

    /// The macros that the parser leaves as calls. None if the call is not one of them.
    pub(super) fn extension_macro(
        &mut self,
        target: &IdedExpr,
        name: &str,
        arguments: &[IdedExpr],
    ) -> Option<Checked> {
        let on_cel = matches!(&target.expr, Expr::Ident(name) if name == "cel");
        let fold = match (name, arguments) {
            ("bind", [variable, value, body]) if on_cel && self.environment.bindings => {
                return Some(self.bind(Binding::Plain, variable, value, body));
            }
            ("optMap", [variable, body]) => {
                return Some(self.bind(Binding::OptMap, variable, target, body));
            }
            ("optFlatMap", [variable, body]) => {
                return Some(self.bind(Binding::OptFlatMap, variable, target, body));
            }
            ("sortBy", [_, _]) => Fold::SortBy,
            ("all", [_, _, _]) => Fold::All,
            ("exists", [_, _, _]) => Fold::Exists,
            ("existsOne" | "exists_one", [_, _, _]) => Fold::ExistsOne,
            ("transformList", [_, _, _] | [_, _, _, _]) => Fold::List,
            ("transformMap", [_, _, _] | [_, _, _, _]) => Fold::Map,
            ("transformMapEntry", [_, _, _] | [_, _, _, _]) => Fold::MapEntries,
            _ => return None,
        };
        let (body, rest) = arguments.split_last()?;
        let variables: Result<Vec<_>, _> = rest.iter().take(2).map(simple_name).collect();
        Some(variables.and_then(|variables| {
            if let [first, second] = variables[..]
                && first == second
            {
                return Err(problem(
                    rest[1].id,
                    format!("duplicate variable name: {first}"),
                ));
            }
            self.comprehension(&Written {
                fold,
                range: target,
                variables,
                filter: rest.get(2),
                body,
            })
        }))
    }

    fn comprehension(&mut self, written: &Written) -> Checked {
        let (range, range_type) = self.check(written.range)?;
        let two_variables = written.variables.len() == 2;
        let (first, second) = match &range_type {
            Type::List(element) if two_variables => (Type::INT, Type::clone(element)),
            Type::List(element) => (Type::clone(element), Type::Unknown),
            Type::Map(key, value) => (Type::clone(key), Type::clone(value)),
            Type::Dyn | Type::Unknown => (range_type.clone(), range_type.clone()),
            other => {
                let message = format!(
                    "expression of type '{other}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                return Err(problem(written.range.id, message));
            }
        };
        let outer = self.locals.len();
        let names = written.variables.iter().map(|name| (*name).to_owned());
        self.locals.extend(names.zip([first.clone(), second]));
        let filter = written
            .filter
            .map(|filter| self.check_bool(filter))
            .transpose()?;
        let (body, ty) = self.check(written.body)?;
        self.locals.truncate(outer);
        let fitting = |expected: Type| {
            let joined = expected.join(&ty);
            joined.ok_or_else(|| mismatch(written.body.id, &expected, &ty))
        };
        let result = match written.fold {
            Fold::All | Fold::Exists | Fold::ExistsOne => {
                fitting(Type::BOOL).map(|_| Type::BOOL)?
            }
            Fold::List => Type::list(ty),
            Fold::Map => Type::map(first, ty),
            Fold::MapEntries => fitting(Type::map(Type::Unknown, Type::Unknown))?,
            Fold::SortBy => Type::list(first),
        };
        let node = Node::Loop(Box::new(Loop {
            fold: written.fold,
            range,
            two_variables,
            filter,
            body,
        }));
        Ok((node, result))
    }

    fn bind(
        &mut self,
        binding: Binding,
        variable: &IdedExpr,
        value: &IdedExpr,
        body: &IdedExpr,
    ) -> Checked {
        let name = simple_name(variable)?.to_owned();
        let (bound, ty) = self.check(value)?;
        let ty = match ty {
            Type::Dyn | Type::Unknown => ty,
            _ if binding == Binding::Plain => ty,
            Type::Optional(value) => Type::clone(&value),
            _ => return Err(mismatch(value.id, &Type::optional(ty.clone()), &ty)),
        };
        self.locals.push((name, ty));
        let (body, mut ty) = self.check(body)?;
        self.locals.pop();
        if binding == Binding::OptMap {
            ty = Type::optional(ty);
        }
        Ok((Node::Bind(binding, Box::new([bound, body])), ty))
    }
}

fn call(syntax: &IdedExpr) -> Option<(&str, &[IdedExpr])> {
    match &syntax.expr {
        Expr::Call(call) => Some((&call.func_name, &call.args)),
        _ => None,
    }
}

/// The `x` of `accumulator + [x]`.
fn appended(step: &IdedExpr) -> Option<&IdedExpr> {
    match &call(step)?.1.last()?.expr {
        Expr::List(list) => list.elements.first(),
        _ => None,
    }
}

fn simple_name(syntax: &IdedExpr) -> Result<&str, Problem> {
    match &syntax.expr {
        Expr::Ident(name) => Ok(name),
        _ => Err(problem(syntax.id, "argument must be a simple name")),
    }
}
