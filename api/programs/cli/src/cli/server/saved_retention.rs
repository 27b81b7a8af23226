//! The retention flags as a recovery bundle saves them, and as kube-apiserver writes its own: with a bare number, whose unit the flag implies.
//!
//! A command line needs the unit. The saved form has none, so that every release reads a bundle alike.

use std::collections::BTreeMap;

use protocol::retention_syntax;

/// By their names without dashes.
type Flags = BTreeMap<String, Vec<String>>;

struct RetentionFlag {
    name: &'static str,
    /// What a bare number stands for.
    unit: Option<&'static str>,
    /// The value that deletes nothing. None if the flag's absence does that.
    unlimited: Option<&'static str>,
}

const FLAGS: [RetentionFlag; 4] = [
    RetentionFlag {
        name: "history-retention",
        unit: Some("revisions"),
        unlimited: Some("forever"),
    },
    RetentionFlag {
        name: "ephemeral-history-retention",
        unit: Some("revisions"),
        unlimited: Some("forever"),
    },
    RetentionFlag {
        name: "audit-log-maxage",
        unit: Some("d"),
        unlimited: None,
    },
    RetentionFlag {
        name: "archive-retention",
        unit: None,
        unlimited: None,
    },
];

impl RetentionFlag {
    /// A saved value as a command line takes it; None to leave the flag out.
    fn restore(&self, saved: &str) -> Option<String> {
        let value = match (saved.parse::<u64>(), self.unit) {
            (Ok(number), Some(unit)) => format!("{number}{unit}"),
            _ => saved.to_owned(),
        };
        if retention_syntax::parse(&value).is_ok() {
            return Some(value);
        }
        self.unlimited.map(str::to_owned)
    }
}

/// Removes the units that the saved form implies.
pub(super) fn save(flags: &mut Flags) {
    for flag in &FLAGS {
        let (Some(values), Some(unit)) = (flags.get_mut(flag.name), flag.unit) else {
            continue;
        };
        for value in values {
            if let Some(number) = value.strip_suffix(unit) {
                *value = number.to_owned();
            }
        }
    }
}

/// The flags for a command line, with the meaning that they were saved with. A value that cannot be read keeps all data.
pub(in crate::cli) fn restore(saved: &Flags) -> Flags {
    let mut flags = saved.clone();
    for flag in &FLAGS {
        let Some(values) = flags.remove(flag.name) else {
            continue;
        };
        if let Some(value) = flag.restore(values.last().map_or("", String::as_str)) {
            flags.insert(flag.name.to_owned(), vec![value]);
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(name: &str, value: Option<&str>) -> Flags {
        Flags::from_iter(value.map(|value| (name.to_owned(), vec![value.to_owned()])))
    }

    #[test]
    fn saved_flags_keep_their_meaning() {
        for (name, saved, given) in [
            ("history-retention", "90", "90revisions"),
            ("history-retention", "7776000s", "7776000s"),
            ("history-retention", "forever", "forever"),
            ("ephemeral-history-retention", "100", "100revisions"),
            ("audit-log-maxage", "30", "30d"),
            ("archive-retention", "60s", "60s"),
            ("node-grace", "90", "90"),
        ] {
            let mut restored = restore(&flags(name, Some(saved)));
            assert_eq!(restored, flags(name, Some(given)));

            save(&mut restored);
            assert_eq!(restored, flags(name, Some(saved)));
        }
    }

    #[test]
    fn an_unreadable_saved_flag_keeps_the_data() {
        for (name, saved, given) in [
            ("history-retention", "a while", Some("forever")),
            ("ephemeral-history-retention", "", Some("forever")),
            ("audit-log-maxage", "-1", None),
            ("archive-retention", "90", None),
        ] {
            assert_eq!(restore(&flags(name, Some(saved))), flags(name, given));
        }
    }
}
