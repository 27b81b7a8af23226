//! Label selectors (`labels.Selector` in Kubernetes): parsing, matching and printing.
//!
//! The text form (`tier in (a,b),!old`), the `metav1.LabelSelector` object and a Service's plain map all become the same
//! list of requirements.

mod parse;
mod requirement;
#[cfg(test)]
mod tests;

use crate::Text;
use crate::json::{entries, items, or_default, text};
use encoding::go::go_quote;
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

pub use requirement::{Operator, Requirement};

/// Matches if all its requirements do, so an empty selector matches everything.
///
/// `Deserialize` reads the object form. It is meant for stored objects, and does not validate keys and values again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "StoredSelector")]
pub struct LabelSelector {
    /// Sorted by key.
    requirements: Vec<Requirement>,
    /// Matches no object, which is what an absent selector means.
    nothing: bool,
}

/// Why a selector is invalid. The message is Kubernetes' own.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SelectorError(String);

/// A reference to an object's labels.
pub trait Labels<'a>: Copy {
    fn label(self, key: &str) -> Option<&'a str>;
}

impl<'a> Labels<'a> for &'a BTreeMap<Text, Text> {
    fn label(self, key: &str) -> Option<&'a str> {
        self.get(key).map(Text::as_str)
    }
}

impl<'a> Labels<'a> for &'a BTreeMap<String, String> {
    fn label(self, key: &str) -> Option<&'a str> {
        self.get(key).map(String::as_str)
    }
}

impl<'a> Labels<'a> for &'a Value {
    fn label(self, key: &str) -> Option<&'a str> {
        self.get(key)?.as_str()
    }
}

impl<'a, L: Labels<'a>> Labels<'a> for Option<L> {
    fn label(self, key: &str) -> Option<&'a str> {
        self?.label(key)
    }
}

impl LabelSelector {
    /// Parses the text form, as in the `labelSelector` parameter of a request.
    pub fn parse(text: &str) -> Result<Self, SelectorError> {
        let requirements = parse::Parser::new(text).parse();
        requirements.map(Self::of).map_err(SelectorError)
    }

    /// Reads and validates the object form. An absent or null object matches nothing.
    pub fn from_object(object: Option<&Value>) -> Result<Self, SelectorError> {
        let Some(object) = object.filter(|object| !object.is_null()) else {
            return Ok(Self {
                requirements: Vec::new(),
                nothing: true,
            });
        };
        let labels = entries(&object["matchLabels"]).map(|(key, value)| equality(key, text(value)));
        let expressions = items(&object["matchExpressions"]).iter().map(|item| {
            let values = items(&item["values"]).iter().filter_map(Value::as_str);
            let values = values.map(str::to_owned).collect();
            expression(text(&item["key"]), text(&item["operator"]), values)
        });
        labels
            .chain(expressions)
            .collect::<Result<_, _>>()
            .map(Self::of)
    }

    /// Selects the objects that have all of these labels, like the selector of a Service.
    pub fn from_labels(
        labels: impl IntoIterator<Item = (impl Into<Text>, impl Into<Text>)>,
    ) -> Self {
        let requirements = labels.into_iter().map(|(key, value)| Requirement {
            key: key.into(),
            operator: Operator::Equals,
            values: vec![value.into()],
        });
        Self::of(requirements.collect())
    }

    /// Decodes only `spec.selector` of a stored workload. That of a ReplicationController is a plain map.
    pub fn of_workload(resource: &str, json: &[u8]) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Workload<S> {
            spec: Spec<S>,
        }
        #[derive(Deserialize)]
        struct Spec<S> {
            selector: S,
        }

        if resource == "replicationcontrollers" {
            let workload: Workload<BTreeMap<Text, Text>> = serde_json::from_slice(json)?;
            return Ok(Self::from_labels(workload.spec.selector));
        }
        let workload: Workload<Self> = serde_json::from_slice(json)?;
        Ok(workload.spec.selector)
    }

    fn of(mut requirements: Vec<Requirement>) -> Self {
        requirements.sort_by(|a, b| a.key.cmp(&b.key));
        requirements.shrink_to_fit();
        Self {
            requirements,
            nothing: false,
        }
    }

    pub fn requirements(&self) -> &[Requirement] {
        &self.requirements
    }

    /// True if it has no requirement. It then matches everything, unless it was read from an absent object.
    pub fn is_empty(&self) -> bool {
        self.requirements.is_empty()
    }

    pub fn matches<'a>(&self, labels: impl Labels<'a>) -> bool {
        let matches =
            |requirement: &Requirement| requirement.matches(labels.label(&requirement.key));
        !self.nothing && self.requirements.iter().all(matches)
    }
}

fn equality(key: &str, value: &str) -> Result<Requirement, SelectorError> {
    Requirement::new(key, Operator::Equals, vec![value.to_owned()]).map_err(SelectorError)
}

fn expression(
    key: &str,
    operator: &str,
    values: Vec<String>,
) -> Result<Requirement, SelectorError> {
    Requirement::new(key, object_operator(operator)?, values).map_err(SelectorError)
}

fn object_operator(name: &str) -> Result<Operator, SelectorError> {
    match name {
        "In" => Ok(Operator::In),
        "NotIn" => Ok(Operator::NotIn),
        "Exists" => Ok(Operator::Exists),
        "DoesNotExist" => Ok(Operator::DoesNotExist),
        other => Err(SelectorError(format!(
            "{} is not a valid label selector operator",
            go_quote(other)
        ))),
    }
}

impl TryFrom<&meta::LabelSelector> for LabelSelector {
    type Error = SelectorError;

    fn try_from(object: &meta::LabelSelector) -> Result<Self, SelectorError> {
        let labels = object.match_labels.iter().flatten();
        let labels = labels.map(|(key, value)| equality(key, value));
        let expressions = object.match_expressions.iter().flatten().map(|item| {
            expression(
                &item.key,
                &item.operator,
                item.values.clone().unwrap_or_default(),
            )
        });
        labels
            .chain(expressions)
            .collect::<Result<_, _>>()
            .map(Self::of)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StoredSelector {
    #[serde(deserialize_with = "or_default")]
    match_labels: BTreeMap<Text, Text>,
    #[serde(deserialize_with = "or_default")]
    match_expressions: Vec<StoredExpression>,
}

#[derive(Deserialize)]
struct StoredExpression {
    key: Text,
    operator: Text,
    #[serde(default, deserialize_with = "or_default")]
    values: Vec<Text>,
}

impl TryFrom<StoredSelector> for LabelSelector {
    type Error = SelectorError;

    fn try_from(stored: StoredSelector) -> Result<Self, SelectorError> {
        let mut requirements = Self::from_labels(stored.match_labels).requirements;
        for item in stored.match_expressions {
            requirements.push(Requirement {
                key: item.key,
                operator: object_operator(&item.operator)?,
                values: item.values,
            });
        }
        Ok(Self::of(requirements))
    }
}

impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self
            .requirements
            .iter()
            .map(Requirement::to_string)
            .collect();
        f.write_str(&texts.join(","))
    }
}
