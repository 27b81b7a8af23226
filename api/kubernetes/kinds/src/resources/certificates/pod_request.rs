//! PodCertificateRequest: a node asks a signer for the certificate of one pod (KEP-4317). The signer answers once, in the status.

use super::request::{pem, spec_field, validate_signer};
use crate::kind::{Context, Hooks, KindRow, Nature, Subresource};
use crate::resources::checks::Findings;
use crate::resources::conditions;
use crate::resources::formats::indexed;
use crate::resources::strategy::{keep_metadata_and_spec, keep_status, validate_fixed_spec};
use crate::table::{self, NAME, column};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, items, text};
use types::names;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

const LIFETIME_MIN_S: i64 = 3_600;
const DAY_S: i64 = 86_400;
/// The least time between `beginRefreshAt` and either end of the lifetime.
const REFRESH_MARGIN_S: i64 = 600;
const CLOCK_SKEW_MAX_S: i64 = 300;
const UID_BYTES_MAX: usize = 128;
const STUB_BYTES_MAX: usize = 10 << 10;
const CHAIN_BYTES_MAX: usize = 100 << 10;
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

pub static KIND: KindRow = KindRow {
    group: "certificates.k8s.io",
    kind: "PodCertificateRequest",
    plural: "podcertificaterequests",
    singular: "podcertificaterequest",
    nature: Nature::Observed,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.certificates.v1.PodCertificateRequest",
    columns: &[
        NAME,
        column("PodName", "string", 0, "The pod that gets the certificate."),
        column("ServiceAccountName", "string", 0, "The pod's account."),
        column("NodeName", "string", 0, "The pod's node."),
        column("SignerName", "string", 0, "The signer that is asked."),
        column("State", "string", 0, "Pending, or the signer's answer."),
        column(
            "UnverifiedUserAnnotations",
            "string",
            1,
            "What the pod's author tells the signer.",
        ),
    ],
    selectable: &["spec.signerName", "spec.podName", "spec.nodeName"],
    unconditional_update: false,
    hooks: Hooks {
        prepare_create: |request, _| request["status"] = json!({}),
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: |old, new, _| keep_metadata_and_spec(old, new),
        validate_create,
        validate_update: validate_fixed_spec,
        validate_status,
        validate_status_time,
        cells,
        field: spec_field,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

/// `Pending`, `Issued`, `Denied` or `Failed`.
pub fn state(request: &Value) -> &str {
    request["status"]["conditions"][0]["type"]
        .as_str()
        .unwrap_or("Pending")
}

fn cells(request: &Value, _: i64) -> Vec<Value> {
    let mut cells = vec![table::name(request)];
    cells.extend(
        ["podName", "serviceAccountName", "nodeName", "signerName"]
            .map(|it| json!(text(&request["spec"][it]))),
    );
    cells.extend([
        json!(state(request)),
        table::labels(&request["spec"]["unverifiedUserAnnotations"]),
    ]);
    cells
}

/// Checks what a request shares with its source in a pod, where the field `annotations` has another name.
pub(crate) fn validate_options(
    options: &Value,
    annotations: &str,
    path: &str,
    found: &mut Findings,
) {
    let signer = text(&options["signerName"]);
    validate_signer(signer, &format!("{path}.signerName"), found);
    let most = if format!(".{signer}").contains(".kubernetes.io/") {
        DAY_S
    } else {
        91 * DAY_S
    };
    if let Some(seconds) = options["maxExpirationSeconds"]
        .as_i64()
        .filter(|it| !(LIFETIME_MIN_S..=most).contains(it))
    {
        let (relation, bound) = if seconds > most {
            ("<=", most)
        } else {
            (">=", LIFETIME_MIN_S)
        };
        found.invalid(
            format!("{path}.maxExpirationSeconds"),
            seconds,
            format!("if provided, maxExpirationSeconds must be {relation} {bound}"),
        );
    }
    let (at, mut bytes) = (format!("{path}.{annotations}"), 0);
    for (key, value) in entries(&options[annotations]) {
        found.all(&at, key, names::qualified_name(&key.to_lowercase()));
        if !key.contains('/') {
            found.invalid(&at, key.as_str(), "must begin with a domain and a slash");
        }
        bytes += key.len() + text(value).len();
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        found.too_long(at, ANNOTATIONS_BYTES_MAX);
    }
}

fn validate_create(request: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&request["spec"], Findings::new());
    validate_options(spec, "unverifiedUserAnnotations", "spec", &mut found);
    for [name, uid] in [
        ["podName", "podUID"],
        ["serviceAccountName", "serviceAccountUID"],
        ["nodeName", "nodeUID"],
    ] {
        found.requires_format(format!("spec.{name}"), &spec[name], names::subdomain);
        found.requires_fields("spec", spec, &[uid]);
        found.at_most_bytes(format!("spec.{uid}"), &spec[uid], UID_BYTES_MAX);
    }
    if let Err(why) = public_key(spec) {
        found.invalid_without_value("spec.stubPKCS10Request", why);
    }
    found.0
}

/// The DER bytes of the request for a key.
fn stub(spec: &Value) -> Vec<u8> {
    let der = BASE64_STANDARD.decode(text(&spec["stubPKCS10Request"]));
    der.unwrap_or_default()
}

pub(crate) fn has_ml_dsa_key(spec: &Value) -> bool {
    pem::has_ml_dsa_key(&stub(spec))
}

/// The requested key, if the stub proves that its sender holds it.
fn public_key(spec: &Value) -> Result<Vec<u8>, String> {
    let der = stub(spec);
    if der.len() > STUB_BYTES_MAX {
        return Err(format!("may have at most {STUB_BYTES_MAX} bytes"));
    }
    let stub = pem::parse(&der)?;
    let key = &stub.certification_request_info.subject_pki;
    if matches!(key.parsed(), Ok(PublicKey::RSA(it)) if ![3072, 4096].contains(&it.key_size())) {
        return Err("an RSA key must have 3072 or 4096 bits".to_owned());
    }
    pem::verify_signature(&stub).map_err(|why| format!("invalid signature: {why}"))?;
    Ok(key.subject_public_key.data.to_vec())
}

fn validate_status(old: &Value, new: &Value) -> Vec<FieldError> {
    let (status, mut found) = (&new["status"], Findings::new());
    conditions::validate(&status["conditions"], "status.conditions", &mut found);
    for (at, condition) in indexed(&status["conditions"], "status.conditions") {
        found.one_of(
            format!("{at}.type"),
            &condition["type"],
            &["Issued", "Denied", "Failed"],
        );
        found.one_of(format!("{at}.status"), &condition["status"], &["True"]);
    }
    if let count @ 2.. = items(&status["conditions"]).len() {
        found.too_many("status.conditions", count, 1);
    }
    match (state(old), state(new)) {
        _ if old["status"] == *status => {}
        ("Pending", "Issued") => {
            if let Err((field, why)) = check_issued(&new["spec"], status) {
                found.invalid_without_value(format!("status.{field}"), why);
            }
        }
        ("Pending", _) if entries(status).all(|it| it.0 == "conditions") => {}
        ("Pending", _) => found.invalid_without_value(
            "status",
            "may have only conditions unless the certificate is issued",
        ),
        _ => found.invalid_without_value("status", "cannot change after the signer has answered"),
    }
    found.0
}

fn seconds(time: &Value) -> Option<i64> {
    Some(
        chrono::DateTime::parse_from_rfc3339(text(time))
            .ok()?
            .timestamp(),
    )
}

/// The error has the field of the status, and the reason.
fn check_issued(spec: &Value, status: &Value) -> Result<(), (&'static str, String)> {
    const CHAIN: &str = "certificateChain";
    if text(&status[CHAIN]).len() > CHAIN_BYTES_MAX {
        return Err((CHAIN, format!("may have at most {CHAIN_BYTES_MAX} bytes")));
    }
    let chain = pem::certificates(text(&status[CHAIN])).map_err(|why| (CHAIN, why))?;
    let (_, leaf) = chain
        .first()
        .and_then(|it| x509_parser::parse_x509_certificate(it).ok())
        .ok_or((CHAIN, "must have at least one certificate".to_owned()))?;
    let [start, end] =
        [leaf.validity().not_before, leaf.validity().not_after].map(|it| it.timestamp());
    let longest = spec["maxExpirationSeconds"].as_i64().unwrap_or(DAY_S);
    let refresh = start + REFRESH_MARGIN_S..=end - REFRESH_MARGIN_S;
    let rules = [
        (
            public_key(spec).is_ok_and(|it| it == *leaf.public_key().subject_public_key.data),
            CHAIN,
            "the first certificate is for another key",
        ),
        (
            (LIFETIME_MIN_S..=longest).contains(&(end - start)),
            CHAIN,
            "the lifetime must be between an hour and spec.maxExpirationSeconds",
        ),
        (
            has_valid_names(&leaf),
            CHAIN,
            "a DNS name has an empty label, or an email address is malformed",
        ),
        (
            seconds(&status["notBefore"]) == Some(start),
            "notBefore",
            "must be that of the first certificate",
        ),
        (
            seconds(&status["notAfter"]) == Some(end),
            "notAfter",
            "must be that of the first certificate",
        ),
        (
            seconds(&status["beginRefreshAt"]).is_some_and(|it| refresh.contains(&it)),
            "beginRefreshAt",
            "must lie within the lifetime, 10 minutes or more from either end",
        ),
    ];
    rules
        .into_iter()
        .find(|it| !it.0)
        .map_or(Ok(()), |(_, field, why)| Err((field, why.to_owned())))
}

fn has_valid_names(leaf: &X509Certificate) -> bool {
    let Ok(extension) = leaf.subject_alternative_name() else {
        return false;
    };
    let mut names = extension.iter().flat_map(|it| &it.value.general_names);
    names.all(|name| match name {
        GeneralName::DNSName(name) => !name.split('.').any(str::is_empty),
        GeneralName::RFC822Name(address) => address
            .rsplit_once('@')
            .is_some_and(|(local, domain)| !local.is_empty() && !domain.is_empty()),
        _ => true,
    })
}

fn validate_status_time(old: &Value, new: &Value, context: &Context) -> Option<FieldError> {
    let start = &new["status"]["notBefore"];
    let skew = (seconds(start)? - seconds(&json!(context.now))?).abs();
    (state(old) == "Pending" && skew > CLOCK_SKEW_MAX_S).then(|| {
        FieldError::invalid(
            "status.notBefore",
            start.clone(),
            "must be within 5 minutes of the server's time",
        )
    })
}
