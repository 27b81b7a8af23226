//! ClusterTrustBundle: root certificates that every pod may mount, optionally in the name of a signer (KEP-3257).

use super::request::{pem, spec_field, validate_signer};
use crate::kind::{Hooks, KindRow, NameRule};
use crate::resources::checks::Findings;
use crate::table::{NAME, column, name, or_none};
use serde_json::Value;
use std::collections::BTreeMap;
use types::certificates::bundle_prefix;
use types::error::FieldError;
use types::json::text;
use types::names;

const BYTES_MAX: usize = 1 << 20;

pub static KIND: KindRow = KindRow {
    group: "certificates.k8s.io",
    kind: "ClusterTrustBundle",
    plural: "clustertrustbundles",
    singular: "clustertrustbundle",
    namespaced: false,

    schema: "io.k8s.api.certificates.v1.ClusterTrustBundle",
    name_rule: NameRule::PathSegment,
    columns: &[
        NAME,
        column(
            "SignerName",
            "string",
            0,
            "The signer whose roots these are.",
        ),
    ],
    selectable: &["spec.signerName"],
    unconditional_update: false,
    hooks: Hooks {
        validate,
        validate_update,
        cells: |bundle, _| vec![name(bundle), or_none(text(&bundle["spec"]["signerName"]))],
        field: spec_field,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

fn validate(bundle: &Value) -> Vec<FieldError> {
    let ([name, signer, roots], mut found) = (
        [
            &bundle["metadata"]["name"],
            &bundle["spec"]["signerName"],
            &bundle["spec"]["trustBundle"],
        ]
        .map(text),
        Findings::new(),
    );
    let mut prefix = String::new();
    if !signer.is_empty() {
        validate_signer(signer, "spec.signerName", &mut found);
        prefix = bundle_prefix(signer);
    }
    match name.strip_prefix(&prefix) {
        Some(rest) => found.all("metadata.name", name, names::subdomain(rest)),
        None => found.invalid(
            "metadata.name",
            name,
            format!("must begin with {prefix}, after its signer"),
        ),
    }
    if roots.len() > BYTES_MAX {
        found.too_long("spec.trustBundle", BYTES_MAX);
    } else if let Err(why) = check_roots(roots) {
        found.invalid_without_value("spec.trustBundle", why);
    }
    found.0
}

fn check_roots(text: &str) -> Result<(), String> {
    let mut seen = BTreeMap::new();
    for (index, der) in pem::certificates(text)?.into_iter().enumerate() {
        if !x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, it)| it.is_ca()) {
            return Err(format!("entry {index} is not the certificate of a CA"));
        }
        if let Some(first) = seen.insert(der, index) {
            return Err(format!("entry {index} repeats entry {first}"));
        }
    }
    if seen.is_empty() {
        Err("must have at least one certificate".to_owned())
    } else {
        Ok(())
    }
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable(
        "spec.signerName",
        &old["spec"]["signerName"],
        &new["spec"]["signerName"],
    );
    found.0
}
