//! Reads an object in each spelling that kubectl takes, and that the commands and the console print.

use kinds::kind::Kind;
use types::error::StatusError;

/// The parts of a text such as `deploy/web`, `apps/deployments/shop/web`, `shop/web` or `Deployment web in shop`.
pub(crate) struct ObjectText<'a> {
    pub kind: Option<&'a Kind>,
    /// Empty if the text names none.
    pub namespace: &'a str,
    pub name: &'a str,
}

impl<'a> ObjectText<'a> {
    /// A word before the name is a kind if `kind_of` knows it, and otherwise a namespace.
    pub fn parse(
        text: &'a str,
        kind_of: impl Fn(&str) -> Option<&'a Kind>,
    ) -> Result<Self, StatusError> {
        let after_kind = |text: &'a str| {
            let parts = text.split_once(' ');
            parts.filter(|(word, _)| kind_of(word).is_some())
        };
        let (object, namespace) = match text.rsplit_once(" in ") {
            Some((object, place)) if object.contains('/') || after_kind(object).is_some() => {
                (object, place.trim_prefix("namespace "))
            }
            _ => (text, ""),
        };
        let (prefix, name) = after_kind(object)
            .or_else(|| object.rsplit_once('/'))
            .unwrap_or(("", object));

        let (kind, namespace) = match (kind_of(prefix), prefix.rsplit_once('/')) {
            _ if prefix.is_empty() => (None, namespace),
            (Some(kind), _) => (Some(kind), namespace),
            (None, None) => (None, prefix),
            (None, Some((word, namespace))) => {
                let kind = kind_of(word).ok_or_else(|| {
                    StatusError::bad_request(format!(
                        "{text:?} names no known kind; write an object as in deployment/web"
                    ))
                })?;
                (Some(kind), namespace)
            }
        };
        Ok(Self {
            kind,
            namespace: namespace.trim(),
            name: name.trim(),
        })
    }
}
