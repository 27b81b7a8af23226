//! What an edit of ClusterSettings may change. Paths on the hosts and the loss of archived history are left to the servers' flags.

use crate::setting::Setting;
use crate::stored::Stored;
use crate::table::{self, ARCHIVE, ARCHIVE_RETENTION};
use crate::values::{Settings, has_password};
use types::error::FieldError;

const ARCHIVE_SCHEMES: [&str; 4] = ["file", "s3", "gs", "az"];

/// `agreed` has the values that every voter gives as flags. An edit may always adopt those.
pub fn check(old: &Stored, new: &Settings, agreed: &Settings) -> Vec<FieldError> {
    let changed = table::all().filter(|it| old.spec.get(it) != new.get(it));
    let error = |setting: &Setting| {
        let is_given = agreed.has(setting) && agreed.get(setting) == new.get(setting);
        let why = needs_flags(setting, old, new).filter(|_| !is_given);
        let why = why.or_else(|| invalid(setting, new))?;
        Some(FieldError::forbidden(setting.path(), why))
    };
    changed.filter_map(error).collect()
}

/// Why only flags can make this change. None if an edit can.
pub fn needs_flags(setting: &Setting, old: &Stored, new: &Settings) -> Option<String> {
    let remedy = format!(
        "give every voter --{}, and the leader records it",
        setting.flag
    );
    if setting.is_fixed && old.spec.effective(setting) != new.effective(setting) {
        return Some("it is fixed, and no edit changes it".to_owned());
    }

    let kept_s = |it: &Settings| it.limit_s(&ARCHIVE_RETENTION).unwrap_or(u64::MAX);
    if *setting == ARCHIVE_RETENTION && kept_s(new) < kept_s(&old.spec) {
        return Some(format!(
            "an edit cannot shorten the archive's retention, which deletes history: {remedy}"
        ));
    }

    // A path that flags have recorded may return, so that the removal of one can be undone.
    let known = &old.spec.host_paths_of(setting) | &old.recorded.host_paths_of(setting);
    let paths = new.host_paths_of(setting);
    let path = paths.difference(&known).next()?;
    Some(format!(
        "an edit cannot name {path}, a path on the servers' hosts: {remedy}"
    ))
}

/// What the command line would refuse too, and an archive that no server could open.
fn invalid(setting: &Setting, new: &Settings) -> Option<String> {
    let value = new.get(setting).filter(|value| **value != false)?;
    let is_set = |other: &&Setting| new.get(other).is_some_and(|value| *value != false);
    if has_password(value) {
        return Some("the URL has a password, and no credential is stored here".to_owned());
    }

    let mut required = table::all().filter(|it| setting.requires.contains(&it.flag));
    if let Some(other) = required.find(|it| !is_set(it)) {
        return Some(format!("it needs {}", other.path()));
    }
    let mut conflicting = table::all().filter(|it| it.conflicts_with(setting));
    if let Some(other) = conflicting.find(is_set) {
        return Some(format!("it cannot be combined with {}", other.path()));
    }

    let is_archive_url = |url: url::Url| {
        ARCHIVE_SCHEMES.contains(&url.scheme()) && (url.has_host() || url.scheme() == "file")
    };
    (*setting == ARCHIVE && !url::Url::parse(value.as_str()?).is_ok_and(is_archive_url))
        .then(|| "expected a URL such as s3://BUCKET/PREFIX".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn settings(spec: &Value) -> Settings {
        Settings::read(spec).0
    }

    #[test]
    fn an_edit_names_no_host_path_and_changes_nothing_that_is_fixed() {
        let webhook = |path: &str| json!({"authorizers": [{"webhook": {"connectionInfo": {"kubeConfigFile": path}}}]});
        let plugin = json!({"plugins": [{"configuration": {"kubeConfigFile": "/x"}}]});
        let recorded = json!({
            "archive": "file:///a", "archiveRetention": "30d", "auditLogPath": "/log", "auditWebhookConfigFile": "/old",
            "authorizationConfig": webhook("/hook"),
        });
        let mut spec = recorded.clone();
        spec["auditWebhookConfigFile"].take();
        let old = Stored {
            spec: settings(&spec),
            recorded: settings(&recorded),
            ..Stored::default()
        };
        let agreed = settings(&json!({"kubeletCertificateAuthority": "/agreed"}));

        for (field, value, expected) in [
            ("nodeGrace", json!("8s"), ""),
            ("serviceCIDR", json!("10.97.0.0/16"), "it is fixed"),
            ("serviceCIDR", json!("10.96.0.0/16"), ""),
            (
                "auditLogPath",
                json!("/etc/passwd"),
                "cannot name /etc/passwd",
            ),
            ("auditLogPath", json!("-"), ""),
            ("auditLogPath", Value::Null, ""),
            ("auditWebhookConfigFile", json!("/old"), ""),
            ("auditWebhookConfigFile", json!("/log"), "cannot name /log"),
            ("kubeletCertificateAuthority", json!("/agreed"), ""),
            ("archive", json!("FILE:///b"), "cannot name"),
            ("archive", json!("s3://bucket/prefix"), ""),
            ("archive", json!("s3://key:secret@bucket"), "has a password"),
            ("archive", json!("bucket"), "expected a URL"),
            ("archive", Value::Null, ""),
            ("archiveRetention", json!("29d"), "cannot shorten"),
            ("archiveRetention", json!("1y"), ""),
            ("archiveRetention", Value::Null, ""),
            (
                "authorizationConfig",
                webhook("/other"),
                "cannot name /other",
            ),
            ("authorizationConfig", json!({"authorizers": []}), ""),
            ("admissionControlConfig", plugin, "cannot name /x"),
            ("authorizationMode", json!(["RBAC"]), "cannot be combined"),
            (
                "consoleOIDCClientID",
                json!("c"),
                "needs spec.consoleOIDCIssuer",
            ),
        ] {
            let mut new = spec.clone();
            new[field] = value;
            let errors = check(&old, &settings(&new), &agreed);
            let found = errors.first().map_or_default(FieldError::body);
            let is_right = found.contains(expected) && found.is_empty() == expected.is_empty();
            assert!(is_right, "{field}: {}: {found}", new[field]);
        }
    }
}
