//! The environments of an AuthenticationConfiguration's expressions: a token's `claims`, or the `user` that they were mapped to.

use super::budget::{Budget, MAX_EXPRESSION_COST};
use super::environment::Environment;
use super::program::Program;
use super::schema::{Schema, escape};
use super::typing::Type;
use super::value::Value;
use serde_json::Value as Json;
use std::borrow::Cow;

/// The variable that an expression reads.
#[derive(Clone, Copy, Debug)]
pub enum Subject {
    Claims,
    User,
}

#[derive(Debug)]
pub struct Expression {
    program: Program,
    pub source: String,
}

impl Expression {
    /// `is_rule`: the result must be a boolean. The results of mappings are checked when they are evaluated.
    pub fn compile(source: &str, subject: Subject, is_rule: bool) -> Result<Self, String> {
        let (name, ty) = match subject {
            Subject::Claims => ("claims", Type::map(Type::STRING, Type::Dyn)),
            Subject::User => ("user", user_type()),
        };
        let program = Program::compile(source, &Environment::default().declare(name, ty, None))
            .map_err(|error| format!("compilation failed: {error}"))?;
        if is_rule && !program.result.is(&Type::BOOL) && !program.result.is(&Type::Dyn) {
            return Err(format!("must evaluate to bool but got {}", program.result));
        }
        Ok(Self {
            program,
            source: source.to_owned(),
        })
    }

    pub fn boolean(&self, subject: &Json) -> Result<bool, String> {
        let result = self.evaluate(subject)?.as_bool();
        result.ok_or_else(|| "the expression must return a boolean".to_owned())
    }

    pub fn string(&self, subject: &Json) -> Result<String, String> {
        match self.evaluate(subject)? {
            Json::String(text) => Ok(text),
            _ => Err("the expression must return a string".to_owned()),
        }
    }

    /// A string, a list of strings, or null. Empty strings are left out.
    pub fn strings(&self, subject: &Json) -> Result<Vec<String>, String> {
        let mut strings = match self.evaluate(subject)? {
            Json::Null => Vec::new(),
            result => string_or_list(&result)
                .ok_or("the expression must return a string or a list of strings")?,
        };
        strings.retain(|text| !text.is_empty());
        Ok(strings)
    }

    fn evaluate(&self, subject: &Json) -> Result<Json, String> {
        let subject = if self.source.contains("__") {
            Cow::Owned(with_escaped_names(subject))
        } else {
            Cow::Borrowed(subject)
        };
        let budget = &mut Budget::new(MAX_EXPRESSION_COST);
        let result = Value::from_json(&subject, Schema::untyped(), budget)
            .and_then(|subject| self.program.evaluate(&[subject], budget));
        match result.map_err(|error| error.to_string())? {
            Value::List(list) => {
                let items = list.to_vec(budget).map_err(|error| error.to_string())?;
                items.iter().map(scalar).collect()
            }
            value => scalar(&value),
        }
    }
}

fn scalar(value: &Value) -> Result<Json, String> {
    match value {
        Value::Null => Ok(Json::Null),
        Value::Bool(value) => Ok(Json::Bool(*value)),
        Value::String(text) => Ok(Json::String(text.to_string())),
        other => Err(format!("unexpected result type {}", other.type_name())),
    }
}

pub fn string_or_list(value: &Json) -> Option<Vec<String>> {
    let items = match value {
        Json::Array(items) => items,
        one => std::slice::from_ref(one),
    };
    let strings = items.iter().map(|item| item.as_str().map(str::to_owned));
    strings.collect()
}

fn user_type() -> Type {
    let fields = [
        ("username", Type::STRING),
        ("uid", Type::STRING),
        ("groups", Type::list(Type::STRING)),
        ("extra", Type::map(Type::STRING, Type::list(Type::STRING))),
    ];
    Type::object("kubernetes.UserInfo", &fields)
}

/// Lets `claims.a__dot__b` find the claim `a.b`.
fn with_escaped_names(value: &Json) -> Json {
    match value {
        Json::Array(items) => items.iter().map(with_escaped_names).collect(),
        Json::Object(entries) => {
            let mut all = entries.clone();
            for (name, value) in entries {
                let escaped = escape(name).unwrap_or_else(|| name.clone());
                all.insert(escaped, with_escaped_names(value));
            }
            Json::Object(all)
        }
        other => other.clone(),
    }
}
