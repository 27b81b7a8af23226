//! Kubernetes' library of semantic versions.

use crate::budget::{Budget, UNIT};
use crate::error::{Error, failed};
use crate::value::{Outcome, Value};
use semver::Version;

pub(super) const SIGNATURES: &[&str] = &[
    "semver(string) -> kubernetes.Semver",
    "semver(string, bool) -> kubernetes.Semver",
    "isSemver(string) -> bool",
    "isSemver(string, bool) -> bool",
    "major minor patch(self kubernetes.Semver) -> int",
    "isGreaterThan isLessThan(self T, T) -> bool for kubernetes.Semver",
    "compareTo(self T, T) -> int for kubernetes.Semver",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    Ok(match (name, arguments) {
        ("semver" | "isSemver", [String(text)] | [String(text), Bool(_)]) => {
            budget.charge(UNIT + text.len())?;
            let parsed = match arguments {
                [_, Bool(true)] => Version::parse(&normalize(text)),
                _ => Version::parse(text),
            };
            match name {
                "isSemver" => Bool(parsed.is_ok()),
                _ => Semver(parsed.map_err(|error| failed(error.to_string()))?.into()),
            }
        }
        ("major", [Semver(version)]) => Int(version.major as i64),
        ("minor", [Semver(version)]) => Int(version.minor as i64),
        ("patch", [Semver(version)]) => Int(version.patch as i64),
        (_, [Semver(a), Semver(b)]) => {
            budget.charge(a.pre.len() + b.pre.len())?;
            match name {
                "isGreaterThan" => Bool(a.cmp_precedence(b).is_gt()),
                "isLessThan" => Bool(a.cmp_precedence(b).is_lt()),
                _ => Int(a.cmp_precedence(b) as i64),
            }
        }
        _ => return Err(Error::NoOverload),
    })
}

/// Drops a leading `v` and leading zeros, and adds a missing minor or patch number. `1.2-rc` stays malformed.
fn normalize(text: &str) -> String {
    let text = text.trim_prefix('v');
    let mut parts: Vec<&str> = text.splitn(3, '.').collect();
    for part in &mut parts {
        while matches!(part.as_bytes(), [b'0', b'0'..=b'9', ..]) {
            *part = &part[1..];
        }
    }
    parts.resize(3, "0");
    parts.join(".")
}
