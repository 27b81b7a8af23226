//! The rules of ClusterTrustBundles and PodCertificateRequests, and of ML-DSA keys in both kinds of requests.

use super::{pod_request, request, trust_bundle};
use crate::resources::level_gate::first_added;
use crate::resources::sample::Sample;
use crate::testing::signing_request;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use std::time::Duration;

#[test]
fn a_bundle_has_distinct_roots_and_the_name_of_its_signer() {
    let (key, mut params) = (
        KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap(),
        CertificateParams::default(),
    );
    let leaf = params.self_signed(&key).unwrap().pem();
    // Like the roots of Kubernetes' conformance tests.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.not_before, params.not_after, params.serial_number) = (
        date_time_ymd(1, 1, 1),
        date_time_ymd(1, 1, 1),
        Some(0.into()),
    );
    let root = params.self_signed(&key).unwrap().pem();
    let of = |pem: &str| format!("{{spec: {{trustBundle: {pem:?}}}}}");
    let bundle = Sample::new(&trust_bundle::KIND, &of(&format!("a comment\n{root}\n")));
    bundle.check_creates(&[
        (&of("nothing"), &["spec.trustBundle: at least one"]),
        (
            &of(&leaf),
            &["spec.trustBundle: entry 0 is not the certificate of a CA"],
        ),
        (
            &of(&root.repeat(2)),
            &["spec.trustBundle: entry 1 repeats entry 0"],
        ),
        (
            &of(&key.serialize_pem()),
            &["spec.trustBundle: bad block type"],
        ),
        (
            "{spec: {signerName: a.io/b}}",
            &["metadata.name: must begin with a.io:b:"],
        ),
        (
            "{metadata: {name: 'a.io:b:c'}}",
            &["metadata.name: subdomain"],
        ),
    ]);
    let signed = bundle.with("{metadata: {name: 'a.io:b:c'}, spec: {signerName: a.io/b}}");
    signed.check_updates(&[(
        "{spec: {signerName: a.io/c}}",
        &["metadata.name: must begin", "spec.signerName: immutable"],
    )]);
    assert_eq!(
        [bundle.row(), signed.row()],
        ["a|<none>", "a.io:b:c|a.io/b"]
    );
}

fn stub(key: &KeyPair, damage: u8) -> String {
    let mut der = CertificateParams::default()
        .serialize_request(key)
        .unwrap()
        .der()
        .to_vec();
    *der.last_mut().unwrap() ^= damage;
    format!("stubPKCS10Request: '{}'", BASE64_STANDARD.encode(der))
}

fn request(key: &KeyPair) -> Sample {
    Sample::new(
        &pod_request::KIND,
        &format!(
            "{{spec: {{signerName: a.io/b, podName: p, podUID: u, serviceAccountName: s, serviceAccountUID: u, nodeName: n1, nodeUID: u, {}}}}}",
            stub(key, 0)
        ),
    )
}

#[test]
fn a_request_proves_its_key_and_cannot_change() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
    let (request, short) = (
        request(&key),
        KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap(),
    );
    assert_eq!(request.stored["spec"]["maxExpirationSeconds"], 86_400);
    request.check_creates(&[
        (
            &format!("{{spec: {{{}}}}}", stub(&key, 1)),
            &["spec.stubPKCS10Request: signature"],
        ),
        (
            &format!("{{spec: {{{}}}}}", stub(&short, 0)),
            &["spec.stubPKCS10Request: 3072 or 4096"],
        ),
        ("{spec: {podUID: null}}", &["spec.podUID: Required"]),
        ("{spec: {maxExpirationSeconds: 86401}}", &[]),
        (
            "{spec: {maxExpirationSeconds: 86401, signerName: kubernetes.io/a}}",
            &["spec.maxExpirationSeconds: <= 86400"],
        ),
        (
            "{spec: {unverifiedUserAnnotations: {a: b}}}",
            &["spec.unverifiedUserAnnotations: domain"],
        ),
    ]);
    request.check_updates(&[("{spec: {podName: q}}", &["spec: immutable"])]);
}

#[test]
fn a_signer_answers_once_with_a_certificate_that_fits() {
    check_answers(&rcgen::PKCS_ECDSA_P256_SHA256);
    check_answers(&rcgen::PKCS_ML_DSA_87);
}

fn check_answers(algorithm: &'static rcgen::SignatureAlgorithm) {
    let [key, other] = [(); 2].map(|()| KeyPair::generate_for(algorithm).unwrap());
    let condition = |name: &str| {
        format!(
            "{{type: {name}, status: 'True', reason: A, message: '', lastTransitionTime: '2026-01-02T03:00:00Z'}}"
        )
    };
    // In hours of the tests' day, on which it is 03:04.
    let issue_for = |name: &str, key: &KeyPair, [start, refresh, end]: [u64; 3]| {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        [params.not_before, params.not_after] =
            [start, end].map(|it| date_time_ymd(2026, 1, 2) + Duration::from_hours(it));
        let [start, refresh, end] =
            [start, refresh, end].map(|it| format!("'2026-01-02T{it:02}:00:00Z'"));
        format!(
            "{{status: {{conditions: [{}], certificateChain: {:?}, notBefore: {start}, beginRefreshAt: {refresh}, notAfter: {end}}}}}",
            condition("Issued"),
            params.self_signed(key).unwrap().pem()
        )
    };
    let issue = |key: &KeyPair, hours| issue_for("web.shop.svc", key, hours);
    let (request, good) = (
        request(&key).with("{spec: {maxExpirationSeconds: 7200}}"),
        issue(&key, [3, 4, 5]),
    );
    let denial = format!("{{status: {{conditions: [{}]}}}}", condition("Denied"));
    request.check_status_updates(&[
        (
            &issue(&other, [3, 4, 5]),
            &["status.certificateChain: another key"],
        ),
        (
            &issue(&key, [3, 4, 6]),
            &["status.certificateChain: lifetime"],
        ),
        (
            &issue(&key, [3, 5, 5]),
            &["status.beginRefreshAt: 10 minutes"],
        ),
        (
            &issue_for("web..svc", &key, [3, 4, 5]),
            &["status.certificateChain: empty label"],
        ),
        (&issue(&key, [2, 3, 4]), &["status.notBefore: 5 minutes"]),
        (
            &good.replace("T05:00", "T05:01"),
            &["status.notAfter: first certificate"],
        ),
        (
            &good.replace("Issued", "Failed"),
            &["status: only conditions"],
        ),
        (
            &denial.replace("Denied", "Other"),
            &["status.conditions[0].type: Unsupported"],
        ),
    ]);
    request
        .with_status(&denial)
        .check_status_updates(&[(&good, &["status: cannot change"]), (&denial, &[])]);
    assert_eq!(
        request.with_status(&good).row(),
        "a|p|s|n1|a.io/b|Issued|<none>"
    );
}

fn as_pem(der: &[u8]) -> String {
    let body = BASE64_STANDARD.encode(der);
    let pem =
        format!("-----BEGIN CERTIFICATE REQUEST-----\n{body}\n-----END CERTIFICATE REQUEST-----\n");
    format!("request: '{}'", BASE64_STANDARD.encode(pem))
}

#[test]
#[rustfmt::skip]
fn an_ml_dsa_key_is_proven_can_only_sign_and_needs_the_finished_upgrade() {
    let classic = Sample::new(&request::KIND, &signing_request::fields("example.com/a"));
    let classic_pod = request(&KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    for algorithm in [&rcgen::PKCS_ML_DSA_44, &rcgen::PKCS_ML_DSA_65, &rcgen::PKCS_ML_DSA_87] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let der = CertificateParams::default().serialize_request(&key).unwrap().der().to_vec();
        let mut forged = der.clone();
        forged[der.len() - 200] ^= 1;
        // The signature's identifier, which the signature does not cover, names another parameter set.
        let mut misnamed = der.clone();
        let last = der.windows(4).rposition(|it| it == [0x65, 0x03, 0x04, 0x03]).unwrap() + 4;
        misnamed[last] = if der[last] == 17 { 18 } else { 17 };

        let signing = classic.with(&format!("{{spec: {{{}, usages: [digital signature, client auth]}}}}", as_pem(&der)));
        signing.check_creates(&[
            (&format!("{{spec: {{{}}}}}", as_pem(&forged)), &["spec.request: ML-DSA verification failure"]),
            (&format!("{{spec: {{{}}}}}", as_pem(&misnamed)), &["spec.request: ML-DSA verification failure"]),
            ("{spec: {usages: [crl sign]}}", &[]),
            ("{spec: {usages: [client auth]}}", &["spec.usages: at least one of [cert sign content commitment crl sign digital signature]"]),
            ("{spec: {usages: [digital signature, key encipherment]}}", &["spec.usages[1]: are not allowed"]),
        ]);
        let pod = request(&key);
        pod.check_creates(&[(&format!("{{spec: {{{}}}}}", stub(&key, 1)), &["spec.stubPKCS10Request: invalid signature"])]);

        for (row, older, newer) in [(&request::KIND, &classic, &signing), (&pod_request::KIND, &classic_pod, &pod)] {
            let is_gated = |sample: &Sample| first_added(&row.to_kind(), None, &sample.stored).is_some();
            assert_eq!([is_gated(older), is_gated(newer)], [false, true], "{}", row.kind);
        }
    }
}
