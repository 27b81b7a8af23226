//! Which namespaces an answer of `history`, `why` or `diff` covers, and how text and JSON say so.

use std::fmt;

use protocol::Resource;
use serde::Serialize;

use super::resource::{Target, escape};
use crate::output;
use crate::rest::{Client, RequestError};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    Namespace(String),
    AllNamespaces,
    /// The question is about a kind that has no namespaces.
    ClusterScoped,
}

/// An answer with one more field, which is null unless the answer is limited to one namespace.
#[derive(Serialize)]
pub struct Scoped<'a, T> {
    namespace: Option<&'a str>,
    #[serde(flatten)]
    answer: &'a T,
}

impl Scope {
    /// An empty namespace stands for all, as in a query.
    pub fn of_namespace(namespace: &str) -> Self {
        match namespace {
            "" => Self::AllNamespaces,
            name => Self::Namespace(name.to_owned()),
        }
    }

    pub fn of_object(target: &Target) -> Self {
        match target.namespace.as_str() {
            "" => Self::ClusterScoped,
            name => Self::Namespace(name.to_owned()),
        }
    }

    /// A server ignores the namespace of a query for a cluster-scoped kind. An unknown kind is left for that query to refuse.
    pub async fn of_kind(
        client: &Client,
        kind: &str,
        namespace: &str,
    ) -> Result<Self, RequestError> {
        let path = format!(
            "/reckon/v1/resource?resource={}&namespace={}",
            escape(kind),
            escape(namespace)
        );
        Ok(match client.read_optional::<Resource>(&path).await? {
            Some(found) if !found.namespaced => Self::ClusterScoped,
            _ => Self::of_namespace(namespace),
        })
    }

    /// Adds the field `namespace` to an answer that is a JSON object.
    pub fn label<'a, T: Serialize>(&'a self, answer: &'a T) -> Scoped<'a, T> {
        let namespace = match self {
            Self::Namespace(name) => Some(name.as_str()),
            Self::AllNamespaces | Self::ClusterScoped => None,
        };
        Scoped { namespace, answer }
    }
}

/// The end of a sentence, such as `in namespace shop`.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(name) => write!(f, "in namespace {}", output::escape(name)),
            Self::AllNamespaces => f.write_str("in all namespaces"),
            Self::ClusterScoped => f.write_str("at the cluster scope"),
        }
    }
}
