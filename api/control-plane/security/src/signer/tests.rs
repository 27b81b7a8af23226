//! What the signers issue and refuse, what is approved, and when requests are deleted.

use super::*;
use crate::authority::testing::{NOW, NOW_S, YEAR_S, authority, request, request_for};
use crate::authority::{Issued, check};
use crate::revocation::{PeerVerifier, Revocation, RevocationList, Target};
use eventstore::Time;
use rcgen::PublicKeyData;
use rustls::client::danger::ServerCertVerifier;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};

const CLIENT: &str = "kube-apiserver-client";
const NODE: &str = "kube-apiserver-client-kubelet";
const SERVING: &str = "kubelet-serving";
const AS_CLIENT: &str = "digital signature,client auth";
const AS_SERVER: &str = "digital signature,server auth";
const NODE_A: &str = "system:node:a/system:nodes";

/// `subject`: `NAME/GROUP`.
fn spec(signer: &str, subject: &str, hosts: &[&str], usages: &str) -> Value {
    let (name, group) = subject.split_once('/').unwrap();
    json!({
        "signerName": format!("kubernetes.io/{signer}"), "usages": Vec::from_iter(usages.split(',')),
        "request": STANDARD.encode(request(name, group, hosts)), "username": "system:node:a",
    })
}

#[test]
fn each_signer_refuses_what_does_not_fit_it() {
    #[rustfmt::skip]
    let rows: [(&str, &str, &[&str], &str, &str); 15] = [
        (CLIENT, "ann/dev", &["ann.example"], "client auth,key encipherment", ""),
        (CLIENT, "ann/dev", &[], "digital signature", "missing required usage"),
        (CLIENT, "ann/dev", &[], "client auth,server auth", "invalid usage for client certificate: server auth"),
        (CLIENT, "ann/system:masters", &[], AS_CLIENT, "system:masters group is not allowed"),
        (CLIENT, "server-1/system:reckon:servers", &[], AS_CLIENT, "system:reckon:servers group is not allowed"),
        (CLIENT, "a/system:simulated-nodes", &[], AS_CLIENT, "system:simulated-nodes group is not allowed"),
        (NODE, NODE_A, &[], AS_CLIENT, ""),
        (NODE, "system:node:a/system:reckon:servers", &[], AS_CLIENT, "organization is not system:nodes"),
        (NODE, "a/system:nodes", &[], AS_CLIENT, "does not begin with system:node:"),
        (NODE, NODE_A, &["a"], AS_CLIENT, "DNS subjectAltNames are not allowed"),
        (NODE, NODE_A, &["10.0.0.1"], AS_CLIENT, "IP subjectAltNames are not allowed"),
        (NODE, NODE_A, &[], "client auth", "usages did not match [client auth digital signature key encipherment]"),
        (SERVING, NODE_A, &["a"], AS_SERVER, ""),
        (SERVING, NODE_A, &[], AS_SERVER, "DNS or IP subjectAltName is required"),
        (SERVING, NODE_A, &["a"], "digital signature,server auth,client auth", "usages did not match"),
    ];
    let (authority, _) = authority();
    for (signer, subject, hosts, usages, expected) in rows {
        let spec = spec(signer, subject, hosts, usages);
        let signed = Signer::of(&spec).unwrap().sign(&spec, &authority, 600, NOW);
        let why = signed.err().unwrap_or_default();
        let fits = why.contains(expected) && why.is_empty() == expected.is_empty();
        assert!(fits, "{signer} {subject} {usages}: {why}");
    }
}

#[test]
fn no_signer_yields_a_certificate_that_can_act_as_a_peer() {
    let (authority, ca_pem) = authority();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_S as u64));
    let hosts = ["server-1", "10.96.0.1"];
    let chain = |spec: Value| -> Vec<CertificateDer> {
        let signed = Signer::of(&spec).unwrap().sign(&spec, &authority, 600, NOW);
        let chain = signed.unwrap();
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes());
        chain.map(Result::unwrap).collect()
    };
    let serves = |chain: &[CertificateDer], ca_pem: &str, host: &'static str| {
        let verifier = PeerVerifier::new(ca_pem.as_bytes(), Default::default()).unwrap();
        let host = host.try_into().unwrap();
        let verified = verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], now);
        verified.is_ok()
    };
    let client = chain(spec(CLIENT, "server-1/dev", &hosts, AS_CLIENT));
    let serving = chain(spec(SERVING, NODE_A, &hosts, AS_SERVER));
    for host in hosts {
        assert!(!serves(&client, &ca_pem, host) && !serves(&serving, &ca_pem, host));
    }
    assert!(check::verify_chain(&client, ca_pem.as_bytes(), now).is_ok());
    assert!(check::verify_chain(&serving, ca_pem.as_bytes(), now).is_err());
    let issued = Issued::from_der(&client[0]).unwrap();
    assert_eq!(
        (issued.name.as_str(), issued.is_server),
        ("server-1", false)
    );
}

#[test]
fn each_signer_certifies_ml_dsa_and_p521_keys() {
    let (authority, ca_pem) = authority();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_S as u64));
    let rows: [(_, _, &[&str], _); 4] = [
        (&rcgen::PKCS_ML_DSA_44, CLIENT, &[], AS_CLIENT),
        (&rcgen::PKCS_ML_DSA_65, NODE, &[], AS_CLIENT),
        (&rcgen::PKCS_ML_DSA_87, SERVING, &["a"], AS_SERVER),
        (&rcgen::PKCS_ECDSA_P521_SHA512, CLIENT, &[], AS_CLIENT),
    ];
    for (algorithm, signer, hosts, usages) in rows {
        let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let request = request_for(&key, "system:node:a", "system:nodes", hosts);
        let mut spec = spec(signer, NODE_A, hosts, usages);
        spec["request"] = STANDARD.encode(request).into();

        let signed = Signer::of(&spec).unwrap().sign(&spec, &authority, 600, NOW);
        let chain = [CertificateDer::from_pem_slice(signed.unwrap().as_bytes()).unwrap()];
        let (_, certificate) = x509_parser::parse_x509_certificate(&chain[0]).unwrap();
        assert_eq!(certificate.public_key().raw, key.subject_public_key_info());
        let is_client = check::verify_chain(&chain, ca_pem.as_bytes(), now).is_ok();
        assert_eq!(is_client, usages == AS_CLIENT, "{signer}");
    }
}

#[test]
fn a_lifetime_is_the_least_of_request_flag_and_ca() {
    let (authority, _) = authority();
    for (asked_s, flag_s, expected_s) in [
        (None, YEAR_S, YEAR_S - 300),
        (Some(600), YEAR_S, 600),
        (Some(86_400), 3_600, 3_600),
        (None, 5 * YEAR_S, 2 * YEAR_S),
    ] {
        let mut spec = spec(CLIENT, "ann/dev", &[], AS_CLIENT);
        spec["expirationSeconds"] = json!(asked_s);
        let signed = Signer::Client.sign(&spec, &authority, flag_s as u64, NOW);
        let issued = Issued::from_pem(signed.unwrap().as_bytes()).unwrap();
        assert_eq!(issued.ends_s - NOW_S, expected_s, "{asked_s:?} {flag_s}");
    }
}

#[test]
fn only_a_valid_node_request_is_reviewed_and_only_its_own_as_selfnodeclient() {
    let rows: [(&str, &str, &[&str]); 4] = [
        (NODE, NODE_A, &["selfnodeclient", "nodeclient"]),
        (NODE, "system:node:b/system:nodes", &["nodeclient"]),
        (NODE, "system:node:a/dev", &[]),
        (CLIENT, NODE_A, &[]),
    ];
    for (signer, subject, expected) in rows {
        let rights = approver::rights(&spec(signer, subject, &[], AS_CLIENT));
        let rights = rights.iter().map(|(it, _)| it.split_once('/').unwrap().1);
        assert_eq!(Vec::from_iter(rights), expected, "{signer} {subject}");
    }
}

#[test]
fn a_request_from_before_a_revocation_fails() {
    let revocations = RevocationList::new(vec![Revocation {
        target: Target::User("system:node:a".to_owned()),
        keys: Vec::new(),
        at_ms: 100_000,
        by: String::new(),
        reason: String::new(),
    }]);
    for (requester, created_s, is_signed) in [
        ("bootstrap", 100, false),
        ("bootstrap", 101, true),
        ("system:node:a", 160, false),
        ("system:node:a", 161, true),
    ] {
        let mut spec = spec(NODE, NODE_A, &[], AS_CLIENT);
        spec["username"] = json!(requester);
        let result = policy::ensure_unrevoked(&spec, Time::from_s(created_s), &revocations);
        assert_eq!(result.is_ok(), is_signed, "{requester} {created_s}");
    }
}

#[test]
fn requests_are_deleted_an_hour_after_they_finish_or_after_a_day() {
    let hour = |hours: i64| Time::from_s(NOW_S + hours * 3_600);
    let (authority, _) = authority();
    let spec = spec(CLIENT, "ann/dev", &[], AS_CLIENT);
    // Conditions from hour 5 of a request from hour 0, the hour at which its certificate expires, and the hour of its deletion.
    let rows: [(&[&str], Option<u64>, Option<i64>); 8] = [
        (&[], None, Some(24)),
        (&["Approved"], None, Some(29)),
        (&["Approved"], Some(7), Some(6)),
        (&["Approved"], Some(3), Some(3)),
        (&["Approved"], Some(0), Some(1)),
        (&["Approved", "Failed"], None, Some(6)),
        (&["Denied"], None, Some(6)),
        (&["Other"], None, None),
    ];
    for (names, expires, expected) in rows {
        let condition = |name| json!({"type": name, "lastUpdateTime": hour(5).to_string()});
        let mut status = json!({"conditions": Vec::from_iter(names.iter().map(condition))});
        if let Some(hours) = expires {
            let signed = Signer::Client.sign(&spec, &authority, hours * 3_600, NOW);
            status["certificate"] = STANDARD.encode(signed.unwrap()).into();
        }
        let at = cleaner::delete_at(&status, hour(0), |time| time);
        assert_eq!(at, expected.map(hour), "{names:?} {expires:?}");
    }
}
