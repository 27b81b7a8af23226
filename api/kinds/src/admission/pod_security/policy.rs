//! The Pod Security policy that a namespace's labels express.

use serde_json::Value;
use std::fmt;
use types::field_error::FieldError;

const PREFIX: &str = "pod-security.kubernetes.io/";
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

pub(super) struct Policy {
    pub enforce: Standard,
    pub warn: Standard,
    /// Of the labels with invalid values.
    pub errors: Vec<FieldError>,
}

impl Policy {
    pub fn of(namespace: &Value) -> Self {
        let mut labels = Labels {
            labels: &namespace["metadata"]["labels"],
            errors: Vec::new(),
        };
        // An invalid level that is stored already must not let everything in.
        let enforce = labels.standard("enforce", Level::Restricted);
        labels.standard("audit", Level::Privileged);
        let mut warn = labels.standard("warn", Level::Privileged);
        if labels.get("warn").is_none() && enforce.level > warn.level {
            warn.level = enforce.level;
            if labels.get("warn-version").is_none() {
                warn.minor = enforce.minor;
            }
        }
        Self {
            enforce,
            warn,
            errors: labels.errors,
        }
    }
}

struct Labels<'a> {
    labels: &'a Value,
    errors: Vec<FieldError>,
}

impl<'a> Labels<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        self.labels[format!("{PREFIX}{name}")].as_str()
    }

    fn standard(&mut self, mode: &str, if_invalid: Level) -> Standard {
        let level = self.get(mode).map_or(Level::Privileged, |value| {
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
        let version = self.get(&name).filter(|value| *value != "latest");
        let minor = version.and_then(|value| {
            let minor = value
                .strip_prefix("v1.")
                .and_then(|minor| minor.parse().ok());
            let minor = minor.filter(|minor: &u32| format!("v1.{minor}") == value);
            if minor.is_none() {
                self.reject(&name, value, r#"must be "latest" or "v1.x""#);
            }
            minor
        });
        Standard { level, minor }
    }

    fn reject(&mut self, name: &str, value: &str, why: &str) {
        let path = format!("metadata.labels[{PREFIX}{name}]");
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
