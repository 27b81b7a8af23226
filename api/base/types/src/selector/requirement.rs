//! One requirement of a label selector or a node selector: a key, an operator and values.

use crate::field_error::FieldError;
use crate::json::or_default;
use crate::{Text, names};
use serde::Deserialize;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Requirement {
    pub key: Text,
    pub operator: Operator,
    #[serde(default, deserialize_with = "or_default")]
    pub values: Vec<Text>,
}

/// `=`, `==` and `!=` exist only in the text form. `Gt` and `Lt` exist in the text form and in node selectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    #[serde(rename = "Gt")]
    GreaterThan,
    #[serde(rename = "Lt")]
    LessThan,
    #[serde(skip)]
    Equals,
    #[serde(skip)]
    DoubleEquals,
    #[serde(skip)]
    NotEquals,
}

impl Requirement {
    /// Validates the key and the values. The error is Kubernetes' message.
    pub(super) fn new(
        key: &str,
        operator: Operator,
        mut values: Vec<String>,
    ) -> Result<Self, String> {
        let mut errors = Vec::new();
        let wrong_key = names::qualified_name(key);
        if !wrong_key.is_empty() {
            errors.push(FieldError::invalid("key", key, wrong_key.join("; ")));
        }
        let complaint = match operator {
            Operator::In | Operator::NotIn if values.is_empty() => {
                "for 'in', 'notin' operators, values set can't be empty"
            }
            Operator::Equals | Operator::DoubleEquals | Operator::NotEquals
                if values.len() != 1 =>
            {
                "exact-match compatibility requires one single value"
            }
            Operator::Exists | Operator::DoesNotExist if !values.is_empty() => {
                "values set must be empty for exists and does not exist"
            }
            Operator::GreaterThan | Operator::LessThan if values.len() != 1 => {
                "for 'Gt', 'Lt' operators, exactly one value is required"
            }
            _ => "",
        };
        if !complaint.is_empty() {
            errors.push(FieldError::invalid("values", values.clone(), complaint));
        }
        for (index, value) in values.iter().enumerate() {
            if matches!(operator, Operator::GreaterThan | Operator::LessThan)
                && value.parse::<i64>().is_err()
            {
                let detail = "for 'Gt', 'Lt' operators, the value must be an integer";
                errors.push(FieldError::invalid(
                    format!("values[{index}]"),
                    value.clone(),
                    detail,
                ));
            }
            let wrong = names::label_value(value);
            if !wrong.is_empty() {
                errors.push(FieldError::invalid(
                    format!("values[{index}][{key}]"),
                    value.clone(),
                    wrong.join("; "),
                ));
            }
        }
        values.sort();
        values.dedup();
        match errors.as_slice() {
            [] => Ok(Self {
                key: key.into(),
                operator,
                values: values.into_iter().map(Text::from).collect(),
            }),
            [one] => Err(one.to_string()),
            several => Err(format!(
                "[{}]",
                several
                    .iter()
                    .map(FieldError::to_string)
                    .collect::<Vec<_>>()
                    .join(", ")
            )),
        }
    }

    /// `value`: the value of the label `key`, if the object has it. `NotIn` matches an object without the label.
    pub fn matches(&self, value: Option<&str>) -> bool {
        let named = |value: &str| self.values.iter().any(|wanted| wanted == value);
        match self.operator {
            Operator::In | Operator::Equals | Operator::DoubleEquals => value.is_some_and(named),
            Operator::NotIn | Operator::NotEquals => !value.is_some_and(named),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::GreaterThan | Operator::LessThan => {
                let found = value.and_then(|value| value.parse::<i64>().ok());
                let limit = self
                    .values
                    .first()
                    .and_then(|value| value.parse::<i64>().ok());
                match (found, limit) {
                    (Some(found), Some(limit)) if self.operator == Operator::GreaterThan => {
                        found > limit
                    }
                    (Some(found), Some(limit)) => found < limit,
                    _ => false,
                }
            }
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, first) = (&self.key, self.values.first().map_or("", Text::as_str));
        match self.operator {
            Operator::In => write!(f, "{key} in ({})", self.values.join(",")),
            Operator::NotIn => write!(f, "{key} notin ({})", self.values.join(",")),
            Operator::Equals => write!(f, "{key}={first}"),
            Operator::DoubleEquals => write!(f, "{key}=={first}"),
            Operator::NotEquals => write!(f, "{key}!={first}"),
            Operator::Exists => f.write_str(key),
            Operator::DoesNotExist => write!(f, "!{key}"),
            Operator::GreaterThan => write!(f, "{key}>{first}"),
            Operator::LessThan => write!(f, "{key}<{first}"),
        }
    }
}
