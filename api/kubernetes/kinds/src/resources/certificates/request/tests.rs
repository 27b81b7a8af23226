//! Tests of CertificateSigningRequest.

use super::*;
use crate::resources::recorded::context;
use crate::resources::sample::{Sample, compare};
use crate::testing::patched;
use crate::testing::signing_request::{REQUEST, fields};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----
MIIBLDCB36ADAgECAhQTma4uue2rogxlcg63wQKsRBiOFjAFBgMrZXAwDDEKMAgG
A1UEAwwBYTAeFw0yNjEyMjYxOTQ4MjVaFw0yNjEyMjcxOTQ4MjVaMAwxCjAIBgNV
BAMMAWEwKjAFBgMrZXADIQDsD4psDoVF4UO95rkekb3gnyM2st7glF9Wwhvr8i8t
HqNTMFEwHQYDVR0OBBYEFAmH5sMHERB9xkuQArPFWHQ6Q7iUMB8GA1UdIwQYMBaA
FAmH5sMHERB9xkuQArPFWHQ6Q7iUMA8GA1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EA
CD6QAZgjyBeUHzjDkCOWXscgUjcsSNT4vcAT4e8oFzEw3NgqBGLWzg/GV/44mkR6
3z1SF8+ArLBDw+sazQK4Ag==
-----END CERTIFICATE-----
";

fn request() -> Sample {
    Sample::new(&KIND, &fields("example.com/a"))
}

fn conditions(names: &[&str]) -> String {
    let conditions: Vec<Value> = names
        .iter()
        .map(|name| json!({"type": name, "status": "True"}))
        .collect();
    json!({"status": {"conditions": conditions}}).to_string()
}

fn issue(pem: &str) -> String {
    json!({"status": {"certificate": BASE64_STANDARD.encode(pem)}}).to_string()
}

#[track_caller]
fn approve(request: &Sample, patch: &str, expected: &[&str]) -> Sample {
    let mut approved = request.clone();
    approved.stored = patched(&request.stored, patch);
    compare(
        patch,
        update_approval(
            &KIND.to_kind(),
            &request.stored,
            &mut approved.stored,
            &context(),
        ),
        expected,
    );
    approved
}

#[test]
fn the_spec_is_validated_and_never_changes() {
    let garbled = BASE64_STANDARD
        .encode("-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n");
    // Another common name under the same signature.
    let forged = BASE64_STANDARD.encode(REQUEST.replace("A2Fu\n", "A2Ju\n"));
    request().check_creates(&[
        (
            &format!("{{spec: {{request: '{forged}'}}}}"),
            &["spec.request: Ed25519 verification failure"],
        ),
        (
            "{spec: null}",
            &[
                "spec.request: PEM block type",
                "spec.usages: Required",
                "spec.signerName: Required",
            ],
        ),
        (
            &format!("{{spec: {{request: '{garbled}'}}}}"),
            &["spec.request: malformed"],
        ),
        (
            "{spec: {usages: [any, any, all], expirationSeconds: 599}}",
            &[
                "spec.usages[2]: Unsupported",
                "spec.usages[1]: Duplicate",
                "spec.expirationSeconds: 600",
            ],
        ),
        (
            "{spec: {signerName: a.io/b/c}}",
            &["spec.signerName: fully qualified"],
        ),
        (
            "{spec: {signerName: a/B}}",
            &[
                "spec.signerName: validating label \"B\"",
                "spec.signerName: two segments",
            ],
        ),
        (
            "{spec: {signerName: kubernetes.io/legacy-unknown}}",
            &["spec.signerName: legacy"],
        ),
    ]);
    assert_eq!(
        request()
            .updated("{spec: {usages: [any]}}")
            .updated(&conditions(&["Approved"]))
            .stored,
        request().stored
    );
    assert_eq!(
        (KIND.hooks.field)(&request().stored, "spec.signerName").unwrap(),
        "example.com/a"
    );
}

#[test]
fn a_request_is_approved_and_then_issued() {
    let pending = request().with("{spec: {expirationSeconds: 86400}}");
    assert_eq!(pending.row(), "a|5s|example.com/a||24h|Pending");
    pending.check_status_updates(&[(
        &conditions(&["Approved"]),
        &["status.conditions: may not add"],
    )]);
    approve(
        &pending,
        &conditions(&["Approved", "Denied"]),
        &["status.conditions: at most one of"],
    );
    approve(
        &pending,
        "{status: {conditions: [{type: Denied, status: 'False'}]}}",
        &["status.conditions[0].status: Unsupported"],
    );
    assert_eq!(
        approve(&pending, &issue(CERTIFICATE), &[]).stored,
        pending.stored
    );

    let approved = approve(&pending, &conditions(&["Approved"]), &[]);
    assert_eq!(
        approved.stored["status"]["conditions"][0]["lastUpdateTime"],
        context().now
    );
    approve(
        &approved,
        &conditions(&[]),
        &["status.conditions: may not remove"],
    );
    approved.check_status_updates(&[
        (
            &issue("text"),
            &["status.certificate: at least one CERTIFICATE"],
        ),
        (
            &issue(REQUEST),
            &["status.certificate: only CERTIFICATE PEM blocks"],
        ),
    ]);
    let edited = approved
        .with_status("{status: {conditions: [{type: Approved, status: 'True', reason: Other}]}}");
    assert_eq!(edited.stored, approved.stored);

    let issued = approved
        .with_status(&issue(CERTIFICATE))
        .with_status(&conditions(&["Approved", "Failed"]));
    assert!(issued.row().ends_with("|Approved,Failed,Issued"));
    issued.check_status_updates(&[(
        "{status: {certificate: null}}",
        &["status.certificate: may not modify"],
    )]);
}
