//! Every member, running or not, supports the format level. The members that count are those that the leader knew when it
//! raised the version.

use super::Violation;

/// `version` is the leader's format level. `members` gives each member's name and highest supported version, which is `None` if the
/// member has just been removed.
pub fn check<'a>(
    version: u32,
    members: impl IntoIterator<Item = (&'a str, Option<u32>)>,
) -> Result<(), Violation> {
    for (name, supported) in members {
        if let Some(supported) = supported.filter(|supported| *supported < version) {
            return Err(Violation::new(
                "members support the log version",
                format!(
                    "the format level is {version}, but member {name} supports levels up to {supported}"
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_member_that_does_not_support_the_version() {
        // Rows: (format level, versions that the members support, valid)
        for (version, supported, valid) in [
            (0, vec![Some(1), Some(2)], true),
            (1, vec![Some(1), Some(2)], true),
            (2, vec![Some(2), Some(2)], true),
            (2, vec![Some(2), Some(1)], false),
            (2, vec![Some(2), None], true),
        ] {
            let members = supported.iter().map(|supported| ("server", *supported));
            assert_eq!(
                check(version, members).is_ok(),
                valid,
                "{version} {supported:?}"
            );
        }
    }
}
