//! The flags that a server was given, and the lists that it hands on: to a joining server, and to its recovery bundle.

use crate::kind::Kind;
use crate::setting::{Flag, Setting};
use crate::table;
use crate::values::Settings;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("--{flag} {value}: {why}")]
pub struct FlagError {
    pub flag: &'static str,
    pub value: String,
    pub why: String,
}

/// By their names without dashes, with the values of their occurrences. A switch has none. Defaults are not among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags(BTreeMap<&'static str, Vec<String>>);

impl Flags {
    /// From arguments such as `--node-grace=8`. Names that are not in the table are left out.
    pub fn of_arguments<T: AsRef<str>>(arguments: impl IntoIterator<Item = T>) -> Self {
        let mut flags = Self::default();
        for argument in arguments {
            let mut parts = argument.as_ref().trim_prefix("--").splitn(2, '=');
            if let Some(flag) = parts.next().and_then(table::flag) {
                let values = flags.0.entry(flag.name).or_default();
                values.extend(parts.next().map(str::to_owned));
            }
        }
        flags
    }

    pub fn insert(&mut self, flag: &'static Flag, values: Vec<String>) {
        self.0.insert(flag.name, values);
    }

    /// The flag's last value.
    pub fn last(&self, setting: &Setting) -> Option<&str> {
        self.0.get(setting.flag)?.last().map(String::as_str)
    }

    pub fn has(&self, setting: &Setting) -> bool {
        self.0.contains_key(setting.flag)
    }

    /// In the table's order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Flag, &[String])> {
        let flags = table::FLAGS.iter();
        flags.filter_map(|flag| Some((flag, self.0.get(flag.name)?.as_slice())))
    }

    #[must_use]
    pub fn only(&self, is_kept: impl Fn(&'static Flag) -> bool) -> Self {
        let kept = self.iter().filter(|(flag, _)| is_kept(flag));
        Self(
            kept.map(|(it, values)| (it.name, values.to_vec()))
                .collect(),
        )
    }

    /// These flags, and those of `fallback` that they lack.
    #[must_use]
    pub fn or(&self, fallback: &Self) -> Self {
        let mut all = fallback.clone();
        all.0.extend(self.0.clone());
        all
    }

    /// For a command line.
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        for (Flag { name, .. }, values) in self.iter() {
            arguments.extend(values.is_empty().then(|| format!("--{name}")));
            arguments.extend(values.iter().map(|value| format!("--{name}={value}")));
        }
        arguments
    }

    /// Without the values that must stay on this server.
    #[must_use]
    pub fn shareable(&self) -> Self {
        self.only(|flag| {
            let Some(setting) = flag.setting() else {
                return true;
            };
            let value = setting.kind.parse(&self.0[flag.name]);
            value.is_ok_and(|value| setting.may_record(&value))
        })
    }

    /// The cluster's settings among them. `read` returns the contents of a configuration file.
    pub fn settings(
        &self,
        read: impl Fn(&Setting, &Path) -> Result<Value, String>,
    ) -> Result<Settings, FlagError> {
        let mut settings = Settings::default();
        for (flag, texts) in self.iter() {
            let Some(setting) = flag.setting() else {
                continue;
            };
            let value = match setting.kind {
                Kind::Document => read(setting, Path::new(self.last(setting).unwrap_or_default()))
                    .and_then(|document| setting.kind.normalize(&document)),
                kind => kind.parse(texts),
            };
            let value = value.map_err(|why| FlagError {
                flag: flag.name,
                value: texts.join(","),
                why,
            })?;
            settings.set(setting, Some(value));
        }
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn settings(argument: &str) -> Result<Value, String> {
        let flags = Flags::of_arguments(argument.split(' '));
        let settings = flags.settings(|_, path| Ok(json!({"path": path, "dropped": null})));
        settings.map(|it| json!(it)).map_err(|error| error.why)
    }

    #[test]
    fn a_flag_becomes_the_canonical_value_of_its_field() {
        for (arguments, expected) in [
            ("--node-grace=120", json!({"nodeGrace": "2m"})),
            ("--election-timeout=1000", json!({"electionTimeout": "1s"})),
            (
                "--archive-retention=1y",
                json!({"archiveRetention": "365d"}),
            ),
            ("--audit-log-maxage=6mo", json!({"auditLogMaxAge": "186d"})),
            ("--audit-log-maxbackup=0", json!({"auditLogMaxBackup": 0})),
            (
                "--tls-san=A.example.,b --tls-san=c",
                json!({"tlsSANs": ["a.example", "b", "c"]}),
            ),
            (
                "--virtual-ip=[2001:db8::10]",
                json!({"virtualIP": "2001:db8::10"}),
            ),
            (
                "--no-load-balancer --disk-reserve=0",
                json!({"noLoadBalancer": true}),
            ),
            (
                "--audit-policy-file=/p",
                json!({"auditPolicy": {"path": "/p"}}),
            ),
        ] {
            assert_eq!(settings(arguments).as_ref(), Ok(&expected), "{arguments}");
            assert_eq!(json!(Settings::read(&expected).0), expected);
        }
    }

    #[test]
    fn an_invalid_value_is_refused_with_its_cause() {
        for (argument, cause) in [
            ("--election-timeout=1", "at least"),
            ("--election-timeout=2s", "at most"),
            ("--archive-retention=90", "needs a unit"),
            ("--audit-log-maxage=6m", "whole number of days"),
            ("--audit-log-maxsize=0", "at least 1"),
            ("--virtual-ip=10.0.0.10/24", "without a port or a prefix"),
            ("--virtual-ip=10.0.0.10:6443", "without a port"),
            ("--virtual-ip=127.0.0.2", "cannot connect"),
            ("--virtual-ip=fe80::1", "cannot connect"),
            ("--service-account-issuer=", "neither empty"),
        ] {
            let error = settings(argument).unwrap_err();
            assert!(error.contains(cause), "{argument}: {error}");
        }
    }

    #[test]
    fn every_default_is_valid_and_every_reference_names_a_setting() {
        for setting in table::all() {
            let is_valid = setting.default.is_none() || setting.default_value().is_some();
            assert!(is_valid, "{}", setting.flag);
            for other in setting.requires.iter().chain(setting.excludes) {
                assert!(table::flag(other).is_some(), "{other}");
            }
        }
    }

    #[test]
    fn always_allow_and_passwords_stay_on_their_server() {
        for (argument, is_shared) in [
            ("--authorization-mode=Node,RBAC", true),
            ("--authorization-mode=Node,AlwaysAllow", false),
            ("--archive=s3://bucket/prefix", true),
            ("--archive=s3://key:secret@bucket/prefix", false),
        ] {
            let shared = Flags::of_arguments([argument]).shareable().arguments();
            assert_eq!(shared == [argument], is_shared, "{argument}");
        }
    }
}
