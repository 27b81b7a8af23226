//! The rules for the projected sources `clusterTrustBundle` and `podCertificate`.

use crate::resources::certificates::pod_request::validate_options;
use crate::resources::certificates::request::validate_signer;
use crate::resources::checks::Findings;
use crate::resources::core::pod::validation::volume::not_reserved;
use crate::resources::selector::label_selector;
use serde_json::Value;
use types::certificates::PATH_FIELDS;
use types::json::text;
use types::names;

const KEY_TYPES: &[&str] = &[
    "RSA3072",
    "RSA4096",
    "ECDSAP256",
    "ECDSAP384",
    "ECDSAP521",
    "ED25519",
    "MLDSA44",
    "MLDSA65",
    "MLDSA87",
];

/// Returns the paths of the source's files.
pub(super) fn validate<'a>(source: &'a Value, path: &str, found: &mut Findings) -> Vec<&'a str> {
    if let Some(bundle) = source.get("clusterTrustBundle") {
        let at = format!("{path}.clusterTrustBundle");
        match ["name", "signerName", "labelSelector"].map(|it| bundle.get(it)) {
            [Some(name), None, None] => {
                found.requires_format(format!("{at}.name"), name, bundle_name)
            }
            [Some(_), ..] => {
                found.invalid_without_value(&at, "name excludes signerName and labelSelector")
            }
            [None, Some(signer), _] => {
                validate_signer(text(signer), &format!("{at}.signerName"), found);
                label_selector(
                    &bundle["labelSelector"],
                    &format!("{at}.labelSelector"),
                    found,
                );
            }
            [None, None, _] => found.required(&at, "needs name or signerName"),
        }
        files(bundle, &["path"], &at, found)
    } else if let Some(certificate) = source.get("podCertificate") {
        let at = format!("{path}.podCertificate");
        validate_options(certificate, "userAnnotations", &at, found);
        found.one_of(format!("{at}.keyType"), &certificate["keyType"], KEY_TYPES);
        files(certificate, &PATH_FIELDS, &at, found)
    } else {
        Vec::new()
    }
}

/// A signer's bundles have its name and a colon in front.
fn bundle_name(name: &str) -> Vec<String> {
    names::subdomain(name.rsplit(':').next().unwrap_or_default())
}

fn files<'a>(source: &'a Value, fields: &[&str], at: &str, found: &mut Findings) -> Vec<&'a str> {
    let mut files = Vec::new();
    for field in fields.iter().filter(|it| !text(&source[it]).is_empty()) {
        not_reserved(text(&source[field]), &format!("{at}.{field}"), found);
        files.push(text(&source[field]));
    }
    if files.is_empty() {
        found.required(at, format!("needs {}", fields.join(" or ")));
    }
    files
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_bundles_name_ends_in_a_subdomain() {
        for (name, is_valid) in [
            ("a.b", true),
            ("example.com:signer:a", true),
            ("A b", false),
            ("example.com:signer:", false),
        ] {
            assert_eq!(super::bundle_name(name).is_empty(), is_valid, "{name}");
        }
    }
}
