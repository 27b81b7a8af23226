//! How a CustomResourceDefinition and the resource that it defines are named after each other.

/// The resource of CustomResourceDefinitions, as the store names it.
pub const DEFINITIONS: &str = "apiextensions.k8s.io/customresourcedefinitions";

/// `widgets.example.com` defines `example.com/widgets`.
pub fn resource_of(name: &str) -> String {
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    format!("{group}/{plural}")
}

/// The inverse of [`resource_of`]. None if the group has no dot, which every custom resource's group has.
pub fn name_of(resource: &str) -> Option<String> {
    let (group, plural) = resource.split_once('/')?;
    group.contains('.').then(|| format!("{plural}.{group}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_resources_correspond() {
        let (name, resource) = ("widgets.a.example.com", "a.example.com/widgets");
        assert_eq!(resource_of(name), resource);
        assert_eq!(name_of(resource).as_deref(), Some(name));
        assert_eq!((name_of("pods"), name_of("apps/deployments")), (None, None));
    }
}
