//! An object named as `KIND/NAME` or as `KIND NAME`.

use anyhow::{Result, bail};

/// Joins a command's two positional arguments into `KIND/NAME`. Without `name`, returns `first` unchanged.
pub fn join(first: &str, name: Option<&str>) -> Result<String> {
    match name {
        None => Ok(first.to_owned()),
        Some(name)
            if name.contains('/')
                || (first.contains('/')
                    && !is_group(first.split('/').next().unwrap_or_default())) =>
        {
            bail!("'{first} {name}' is not one object: use KIND/NAME or KIND NAME")
        }
        Some(name) => Ok(format!("{first}/{name}")),
    }
}

/// A built-in group, or what may be a custom one.
pub fn is_group(word: &str) -> bool {
    word.contains('.') || ["apps", "autoscaling", "batch", "policy"].contains(&word)
}

/// The kind as kubectl writes it, the namespace if there is one, and the name. Also reads what history prints: `apps/deployments/shop/web`.
pub fn split(word: &str) -> Result<(String, Option<&str>, &str)> {
    let parts = Vec::from_iter(word.split('/'));
    Ok(
        match *if parts.contains(&"") {
            &[][..]
        } else {
            &parts[..]
        } {
            [kind, name] => (kind.to_owned(), None, name),
            [group, plural, name] if is_group(group) => (format!("{plural}.{group}"), None, name),
            [kind, namespace, name] => (kind.to_owned(), Some(namespace), name),
            [group, plural, namespace, name] => {
                (format!("{plural}.{group}"), Some(namespace), name)
            }
            _ => bail!("invalid object '{word}': expected KIND/NAME, such as deployment/web"),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_name_the_same_object() {
        for (first, name, expected) in [
            ("deploy/web", None, Some("deploy/web")),
            ("deploy", Some("web"), Some("deploy/web")),
            ("deploy", None, Some("deploy")),
            ("deploy/web", Some("db"), None),
            ("deploy", Some("pod/web"), None),
        ] {
            assert_eq!(join(first, name).ok().as_deref(), expected, "{first}");
        }
    }

    #[test]
    fn printed_names_are_read() {
        for (word, kind, namespace) in [
            ("deploy/web", "deploy", None),
            ("pods/shop/web", "pods", Some("shop")),
            (
                "apps/deployments/shop/web",
                "deployments.apps",
                Some("shop"),
            ),
            ("example.com/widgets/web", "widgets.example.com", None),
        ] {
            assert_eq!(split(word).unwrap(), (kind.to_owned(), namespace, "web"));
        }
        assert!(
            ["web", "pods//web", "a/b/c/d/e"]
                .iter()
                .all(|word| split(word).is_err())
        );
    }
}
