//! An object named as `KIND/NAME` or as `KIND NAME`.

use anyhow::{Result, bail};

/// Joins a command's two positional arguments into `KIND/NAME`. Without `name`, returns `first` unchanged.
pub fn join(first: &str, name: Option<&str>) -> Result<String> {
    match name {
        None => Ok(first.to_owned()),
        Some(name) if first.contains('/') || name.contains('/') => {
            bail!("'{first} {name}' is not one object: use KIND/NAME or KIND NAME")
        }
        Some(name) => Ok(format!("{first}/{name}")),
    }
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
}
