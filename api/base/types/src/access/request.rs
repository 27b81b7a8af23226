//! What a user asks to do.

/// The attributes of a request, or of an access review.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Access {
    pub verb: String,
    pub group: String,
    pub version: String,
    pub namespace: String,
    pub resource: String,
    pub subresource: String,
    pub name: String,
    /// The selectors of a list, a watch or the deletion of a collection, as text.
    pub field_selector: String,
    pub label_selector: String,
    /// Set only for a non-resource request.
    pub path: String,
}

impl Access {
    /// `resource` may name a subresource, as in `pods/log`.
    pub fn to(verb: &str, group: &str, resource: &str, namespace: &str, name: &str) -> Self {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        Self {
            verb: verb.to_owned(),
            group: group.to_owned(),
            namespace: namespace.to_owned(),
            resource: resource.to_owned(),
            subresource: subresource.to_owned(),
            name: name.to_owned(),
            ..Self::default()
        }
    }
}
