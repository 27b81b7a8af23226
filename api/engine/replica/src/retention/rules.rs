//! The retention in force: the recorded policy, in which each flag that is given replaces the part that it covers.

use crate::config::HistoryRetention;
use eventstore::{LEASES, Retain, RetentionPolicy, Text};
use std::collections::BTreeMap;

/// The resources of `--ephemeral-history-retention`: they are observations, change often, and are mostly read for their current state.
pub const EPHEMERAL: [&str; 2] = ["events", LEASES];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub keep: Retain,
    /// A flag's age is exact, and the policy's advances in steps.
    pub is_flag: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    pub all: Rule,
    pub resources: BTreeMap<Text, Rule>,
    pub renewals: Rule,
    pub max_bytes: Option<u64>,
}

impl Rules {
    pub fn of(policy: Option<&RetentionPolicy>, flags: &HistoryRetention) -> Self {
        let policy = policy.cloned().unwrap_or_default();
        let rule = |is_flag| move |keep| Rule { keep, is_flag };
        let (recorded, flag) = (rule(false), rule(true));
        let resources = policy.resources.into_iter();
        let mut rules = Self {
            all: flags.given_all().map_or(recorded(policy.all), flag),
            resources: resources
                .map(|(name, keep)| (name, recorded(keep)))
                .collect(),
            renewals: recorded(policy.renewals),
            max_bytes: policy.max_bytes,
        };
        if let Some(ephemeral) = flags.given_ephemeral().map(flag) {
            let resources = EPHEMERAL.map(|name| (Text::from(name), ephemeral));
            rules.resources.extend(resources);
            // Otherwise renewals are ordinary events, which go with the Leases' other versions.
            if policy.renewals != Retain::Forever {
                rules.renewals = ephemeral;
            }
        }
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Retain::{AgeS, Forever, Revisions};

    #[test]
    fn a_given_flag_replaces_its_part_of_the_policy() {
        let policy = RetentionPolicy {
            all: AgeS(900),
            resources: [("events".into(), AgeS(30)), ("pods".into(), AgeS(60))].into(),
            renewals: AgeS(10),
            ..RetentionPolicy::default()
        };
        // The policy and the flags; then all, Events, Leases, pods and renewals. A star marks a flag.
        for (policy, all, ephemeral, expected) in [
            (None, None, None, "forever - - - forever"),
            (None, Some(AgeS(5)), None, "5s* - - - forever"),
            (None, None, Some(AgeS(5)), "forever 5s* 5s* - forever"),
            (Some(&policy), None, None, "900s 30s - 60s 10s"),
            (
                Some(&policy),
                Some(Revisions(7)),
                None,
                "7revisions* 30s - 60s 10s",
            ),
            (Some(&policy), Some(Forever), None, "forever* 30s - 60s 10s"),
            (
                Some(&policy),
                None,
                Some(AgeS(99)),
                "900s 99s* 99s* 60s 99s*",
            ),
        ] {
            let rules = Rules::of(policy, &HistoryRetention::of_flags(all, ephemeral));
            let own = ["events", LEASES, "pods"].map(|name| rules.resources.get(name).copied());
            let shown = [
                Some(rules.all),
                own[0],
                own[1],
                own[2],
                Some(rules.renewals),
            ];
            let shown = shown.map(|rule| match rule {
                Some(rule) => format!("{}{}", rule.keep, if rule.is_flag { "*" } else { "" }),
                None => "-".to_owned(),
            });
            assert_eq!(shown.join(" "), expected);
        }
    }
}
