//! CertificateSigningRequest: a request for an X.509 certificate from a named signer. Admission records who asked.

pub mod ml_dsa;
pub mod pem;
mod status;
#[cfg(test)]
mod tests;

pub use status::update_approval;

use crate::age;
use crate::kind::{Column, Hooks, KindRow, NameRule, Nature, Subresource, keep_all_but};
use crate::resources::checks::Findings;
use crate::resources::formats::indexed;
use crate::table::{self, AGE, NAME, column, or_none};
use serde_json::{Value, json};
use types::conditions::find;
use types::error::FieldError;
use types::json::{items, text};
use types::names;

/// The name in the store.
pub const RESOURCE: &str = "certificates.k8s.io/certificatesigningrequests";
pub const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";
/// The groups that the client signer never grants. The last two would let a user act as a server, or as any simulated node.
pub const RESERVED_GROUPS: [&str; 3] = [
    "system:masters",
    "system:reckon:servers",
    "system:simulated-nodes",
];
const EXPIRATION_MIN_S: i64 = 600;
const SIGNER_DOMAIN_MAX: usize = 253;
const SIGNER_NAME_MAX: usize = 571;
const USAGES: &[&str] = &[
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

pub static KIND: KindRow = KindRow {
    group: "certificates.k8s.io",
    kind: "CertificateSigningRequest",
    plural: "certificatesigningrequests",
    singular: "certificatesigningrequest",
    short_names: &["csr"],
    namespaced: false,
    // A restored request would be pending again, and could be signed a second time.
    nature: Nature::Observed,
    subresources: &[Subresource::Approval, Subresource::Status],
    schema: "io.k8s.api.certificates.v1.CertificateSigningRequest",
    name_rule: NameRule::PathSegment,
    columns: COLUMNS,
    selectable: &["spec.signerName"],
    hooks: Hooks {
        prepare_create: |request, _| request["status"] = json!({}),
        prepare_update: |old, new, _| keep_all_but(old, new, &["apiVersion", "kind", "metadata"]),
        prepare_status: status::prepare,
        validate,
        validate_status: status::validate,
        cells,
        field: spec_field,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    AGE,
    column(
        "SignerName",
        "string",
        0,
        "signerName is the requested signer for the request. It is a qualified name in the form: `scope-hostname.io/name`. If empty, it will be defaulted:\n 1. If it's a kubelet client certificate, it is assigned\n    \"kubernetes.io/kube-apiserver-client-kubelet\".\n 2. If it's a kubelet serving certificate, it is assigned\n    \"kubernetes.io/kubelet-serving\".\n 3. Otherwise, it is assigned \"kubernetes.io/legacy-unknown\".\nDistribution of trust for signers happens out of band. You can select on this field using `spec.signerName`.",
    ),
    column(
        "Requestor",
        "string",
        0,
        "request is Base64-encoded PKCS#10 CSR data",
    ),
    column(
        "RequestedDuration",
        "string",
        0,
        "expirationSeconds is the requested duration of validity of the issued certificate. The certificate signer may issue a certificate with a different validity duration so a client must check the delta between the notBefore and and notAfter fields in the issued certificate to determine the actual duration.\n\nThe v1.22+ in-tree implementations of the well-known Kubernetes signers will honor this field as long as the requested duration is not greater than the maximum duration they will honor per the --cluster-signing-duration CLI flag to the Kubernetes controller manager.\n\nCertificate signers may not honor this field for various reasons:\n\n  1. Old signer that is unaware of the field (such as the in-tree\n     implementations prior to v1.22)\n  2. Signer whose configured maximum is shorter than the requested duration\n  3. Signer whose configured minimum is longer than the requested duration\n\nThe minimum valid value for expirationSeconds is 600, i.e. 10 minutes.",
    ),
    column(
        "Condition",
        "string",
        0,
        "Conditions applied to the request, such as approval or denial.",
    ),
];

pub(super) fn spec_field(object: &Value, name: &str) -> Option<String> {
    Some(text(&object["spec"][name.strip_prefix("spec.")?]).to_owned())
}

fn cells(request: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&request["spec"], &request["status"]);
    let has = |name: &&str| find(status, name).is_some();
    let mut state = vec![
        ["Denied", "Approved"]
            .into_iter()
            .find(has)
            .unwrap_or("Pending"),
    ];
    state.extend(Some("Failed").filter(has));
    state.extend(status.get("certificate").map(|_| "Issued"));
    let duration = spec["expirationSeconds"]
        .as_i64()
        .map(|seconds| age::human(seconds.saturating_mul(1000)));
    vec![
        table::name(request),
        table::age(request, now_ms),
        or_none(text(&spec["signerName"])),
        json!(text(&spec["username"])),
        or_none(&duration.unwrap_or_default()),
        json!(state.join(",")),
    ]
}

pub(crate) fn has_ml_dsa_key(spec: &Value) -> bool {
    pem::request_der(&spec["request"]).is_ok_and(|der| pem::has_ml_dsa_key(&der))
}

fn validate(request: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&request["spec"], Findings::new());
    if let Err(why) = pem::verify(&spec["request"]) {
        found.invalid("spec.request", spec["request"].clone(), why);
    }
    found.requires_fields("spec", spec, &["usages"]);
    for (at, usage) in indexed(&spec["usages"], "spec.usages") {
        found.supported_if_set(at, usage, USAGES);
    }
    found.distinct("spec.usages", "", items(&spec["usages"]).iter());
    if has_ml_dsa_key(spec) {
        ml_dsa::validate_usages(&spec["usages"], &mut found);
    }
    validate_signer(text(&spec["signerName"]), "spec.signerName", &mut found);
    if let Some(seconds @ ..EXPIRATION_MIN_S) = spec["expirationSeconds"].as_i64() {
        found.invalid(
            "spec.expirationSeconds",
            seconds,
            "may not specify a duration less than 600 seconds (10 minutes)",
        );
    }
    found.0
}

pub(crate) fn validate_signer(signer: &str, path: &str, found: &mut Findings) {
    let (domain, name) =
        match signer.split_once('/') {
            _ if signer.is_empty() => return found.required(path, ""),
            _ if signer.len() > SIGNER_NAME_MAX => return found.too_long(path, SIGNER_NAME_MAX),
            Some(("kubernetes.io", "legacy-unknown")) => {
                return found.invalid(
                    path,
                    signer,
                    "the legacy signerName is not allowed via this API version",
                );
            }
            Some((domain, name)) if !name.contains('/') => (domain, name),
            _ => return found.invalid(
                path,
                signer,
                "must be a fully qualified domain and path of the form 'example.com/signer-name'",
            ),
        };
    if domain.len() > SIGNER_DOMAIN_MAX {
        found.too_long(path, SIGNER_DOMAIN_MAX);
    }
    let mut check_labels = |segment: &str, format: fn(&str) -> Vec<String>| {
        if let Some(label) = segment.split('.').find(|label| !format(label).is_empty()) {
            for message in format(label) {
                found.invalid(
                    path,
                    segment,
                    format!("validating label {label:?}: {message}"),
                );
            }
        }
    };
    check_labels(domain, names::label);
    check_labels(name, names::subdomain);
    if !domain.contains('.') {
        found.invalid(
            path,
            domain,
            "should be a domain with at least two segments separated by dots",
        );
    }
}
