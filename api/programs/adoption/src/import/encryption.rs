//! Compares the source's EncryptionConfiguration with an imported cluster, which encrypts only Secrets, with a key file.

use serde_json::Value;
use types::json::{items, text};

use super::report::Report;

pub(super) fn check(path: &str, report: &mut Report) {
    let read = std::fs::read(path).map_err(|error| error.to_string());
    match read
        .and_then(|bytes| encoding::yaml::file::value(&bytes).map_err(|error| error.redacted()))
    {
        Ok(configuration) => compare(&configuration, report),
        Err(error) => report.refuse(
            "encryption",
            format!("failed to read {path}, so it is not known what the source encrypts: {error}"),
        ),
    }
}

/// Only the first provider of a rule writes.
fn compare(configuration: &Value, report: &mut Report) {
    let resources = |is_chosen: fn(&Value) -> bool| {
        items(&configuration["resources"])
            .iter()
            .filter(move |it| is_chosen(&it["providers"][0]))
            .flat_map(|it| items(&it["resources"]))
            .map(text)
    };
    report.refuse_for(
        "encryption",
        "the source encrypts these at rest, and Reckon only Secrets",
        resources(|it| it.get("identity").is_none()).filter(|it| *it != "secrets"),
    );
    report.refuse_for(
        "kms",
        "a KMS protects these in the source, and Reckon starts with a key file on each server",
        resources(|it| it.get("kms").is_some()),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weaker_encryption_is_refused_by_name() {
        for (resource, provider, expected) in [
            ("secrets", "aescbc", ""),
            ("configmaps", "identity", ""),
            ("configmaps", "aescbc", "encryption"),
            ("secrets", "kms", "kms"),
            ("*.*", "kms", "encryption kms"),
        ] {
            let mut report = Report::default();
            compare(
                &serde_json::json!({"resources": [{"resources": [resource], "providers": [{provider: {}}]}]}),
                &mut report,
            );
            assert_eq!(
                Vec::from_iter(report.refusals.into_iter().map(|it| it.name)).join(" "),
                expected
            );
        }
    }
}
