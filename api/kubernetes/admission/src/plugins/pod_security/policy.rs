//! The Pod Security policy that a namespace's labels express, on top of the server's defaults.

use serde_json::Value;
use std::fmt;
use types::field_error::FieldError;

pub(super) const PREFIX: &str = "pod-security.kubernetes.io/";
const LEVELS: [(&str, Level); 3] = [
    ("privileged", Level::Privileged),
    ("baseline", Level::Baseline),
    ("restricted", Level::Restricted),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    #[default]
    Privileged,
    Baseline,
    Restricted,
}

/// A level as one Kubernetes release defined it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Standard {
    pub level: Level,
    /// The x of v1.x; None for `latest`.
    pub minor: Option<u32>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
    /// Of the labels with invalid values.
    pub errors: Vec<FieldError>,
}

impl Policy {
    pub fn of(namespace: &Value, defaults: &Self) -> Self {
        let mut labels = Labels {
            labels: &namespace["metadata"]["labels"],
            prefix: PREFIX,
            errors: Vec::new(),
        };
        let mut policy = labels.policy(defaults);
        let is_raised = labels.get("enforce").is_some() && policy.enforce.level > policy.warn.level;
        if labels.get("warn").is_none() && is_raised {
            policy.warn.level = policy.enforce.level;
            if labels.get("warn-version").is_none() {
                policy.warn.minor = policy.enforce.minor;
            }
        }
        policy
    }

    /// Reads `defaults` of a PodSecurityConfiguration, which has the labels' names without their prefix.
    pub fn of_defaults(defaults: &Value) -> Self {
        let mut labels = Labels {
            labels: defaults,
            prefix: "",
            errors: Vec::new(),
        };
        labels.policy(&Self::default())
    }

    pub fn modes(&self) -> [(&'static str, Standard); 3] {
        [
            ("enforce", self.enforce),
            ("audit", self.audit),
            ("warn", self.warn),
        ]
    }
}

struct Labels<'a> {
    labels: &'a Value,
    prefix: &'static str,
    errors: Vec<FieldError>,
}

impl<'a> Labels<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        self.labels[format!("{}{name}", self.prefix)].as_str()
    }

    fn policy(&mut self, defaults: &Policy) -> Policy {
        Policy {
            // An invalid level that is stored already must not let everything in.
            enforce: self.standard("enforce", defaults.enforce, Level::Restricted),
            audit: self.standard("audit", defaults.audit, Level::Privileged),
            warn: self.standard("warn", defaults.warn, Level::Privileged),
            errors: std::mem::take(&mut self.errors),
        }
    }

    fn standard(&mut self, mode: &str, default: Standard, if_invalid: Level) -> Standard {
        let level = self.get(mode).map_or(default.level, |value| {
            let known = LEVELS.iter().find(|(name, _)| *name == value);
            if known.is_none() {
                self.reject(
                    mode,
                    value,
                    "must be one of privileged, baseline, restricted",
                );
            }
            known.map_or(if_invalid, |(_, level)| *level)
        });
        let name = format!("{mode}-version");
        let minor = self.get(&name).map_or(default.minor, |value| {
            let minor = value
                .strip_prefix("v1.")
                .and_then(|minor| minor.parse().ok());
            let minor = minor.filter(|minor: &u32| format!("v1.{minor}") == value);
            if minor.is_none() && value != "latest" {
                self.reject(&name, value, r#"must be "latest" or "v1.x""#);
            }
            minor
        });
        Standard { level, minor }
    }

    fn reject(&mut self, name: &str, value: &str, why: &str) {
        let path = match self.prefix {
            "" => format!("defaults.{name}"),
            prefix => format!("metadata.labels[{prefix}{name}]"),
        };
        self.errors.push(FieldError::invalid(path, value, why));
    }
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (level, _) = LEVELS[self.level as usize];
        match self.minor {
            Some(minor) => write!(f, "{level}:v1.{minor}"),
            None => write!(f, "{level}:latest"),
        }
    }
}
