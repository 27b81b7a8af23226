//! Which certificates are kept, renewed or refused.

use std::fs;

use chrono::TimeDelta;

use super::*;

fn pems(directory: &Path, now: DateTime<Utc>, addresses: &[&str]) -> [String; 4] {
    let pki = Pki::open(directory, None, now).unwrap();
    let hosts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    let server = pki.server("server-1", "server-1", &hosts).unwrap();
    let admin = pki.administrator().unwrap();
    [
        pki.authority_pem().to_string(),
        server.certificate_pem,
        server.key_pem,
        admin.certificate_pem,
    ]
}

#[test]
fn what_is_kept_and_what_is_signed_anew() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path();
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let first = pems(directory, now, &["127.0.0.1"]);
    // (days later, addresses; unchanged: authority, server's certificate, its key, the administrator's)
    let mut last = first;
    let mut check = |days: i64, addresses: &[&str], unchanged: [bool; 4]| {
        let next = pems(directory, now + TimeDelta::days(days), addresses);
        let same: Vec<bool> = last
            .iter()
            .zip(&next)
            .map(|(last, next)| last == next)
            .collect();
        assert_eq!(same, unchanged, "{days} days later, {addresses:?}");
        last = next;
    };
    check(0, &["127.0.0.1"], [true, true, true, true]);
    check(300, &["127.0.0.1"], [true, true, true, true]);
    check(300, &["10.1.2.3"], [true, false, true, true]);
    // Until the authority's last year.
    check(3_285, &["10.1.2.3"], [true, true, true, true]);
    check(3_286, &["10.1.2.3"], [false, false, true, false]);
}

#[test]
fn a_clock_that_was_far_ahead_leaves_valid_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let [ca, server, _, admin] = pems(folder.path(), now, &[]);
    let ahead = pems(folder.path(), now + TimeDelta::days(20 * 365), &[]);

    let [new_ca, new_server, _, new_admin] = &ahead;
    let info = |pem: &str| CertificateInfo::parse(pem).unwrap();
    for (old, new) in [(&ca, new_ca), (&server, new_server), (&admin, new_admin)] {
        assert_eq!(info(new).begins_s, info(old).begins_s);
        assert!(info(new).ends_s > info(old).ends_s);
    }
    let issued = Issued::from_pem(new_admin.as_bytes()).unwrap();
    assert_eq!(issued.issued_ms, now.timestamp_millis());

    assert_eq!(pems(folder.path(), now, &[]), ahead);
}

/// As `up` signed for a year once.
#[test]
fn what_ends_before_the_authority_is_signed_anew() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path();
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let pki = Pki::open(directory, None, now).unwrap();
    let key = KeyPair::from_pem(&pki.administrator().unwrap().key_pem).unwrap();
    let a_year = params("admin", None, pki.now_s, pki.now_s + 365 * DAY_S);
    let a_year = pki.authority.sign_params(&a_year, &key).unwrap();
    pki.directory
        .write("pki/admin.crt", a_year.as_bytes(), 0o644)
        .unwrap();
    let signed = pki.administrator().unwrap().certificate_pem;
    let ends = |pem: &str| CertificateInfo::parse(pem).unwrap().ends_s;
    assert!(ends(&a_year) < ends(&signed));
    assert_eq!(ends(&signed), ends(pki.authority_pem()));
}

#[test]
fn an_authority_that_can_not_be_used_is_never_replaced() {
    type Harm = fn(&Path);
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    // (days from then, what happened to `pki`, what is said)
    let rows: [(i64, Harm, &str); 5] = [
        (-20_000, |_| (), "correct the clock"),
        (
            0,
            |pki| fs::write(pki.join("ca.crt"), "no certificate").unwrap(),
            "the file is corrupt",
        ),
        (
            0,
            |pki| {
                fs::remove_file(pki.join("ca.crt")).unwrap();
                fs::create_dir(pki.join("ca.crt")).unwrap();
            },
            "failed to read",
        ),
        (
            0,
            |pki| fs::remove_file(pki.join("ca.key")).unwrap(),
            "ca.key is missing",
        ),
        (
            0,
            |pki| {
                let another = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                    .unwrap()
                    .serialize_pem();
                fs::write(pki.join("ca.key"), another).unwrap();
            },
            "it does not match ca.key",
        ),
    ];
    for (days, harm, says) in rows {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path();
        drop(Pki::open(directory, None, now).unwrap());
        harm(&folder.path().join("pki"));
        let file = folder.path().join("pki/ca.crt");
        let before = fs::read(&file).ok();
        let refused = Pki::open(directory, None, now + TimeDelta::days(days)).err();
        let refused = format!("{:#}", refused.unwrap());
        assert!(refused.contains(says), "{refused}");
        assert_eq!(fs::read(&file).ok(), before, "{says}");
    }
}

/// What is told to whoever has a damaged one.
#[test]
fn an_authority_that_is_removed_is_signed_anew_with_its_key() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path();
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let key = |pki: Pki| CertificateInfo::parse(pki.authority_pem()).unwrap().key;
    let before = key(Pki::open(directory, None, now).unwrap());
    fs::remove_file(folder.path().join("pki/ca.crt")).unwrap();
    assert_eq!(key(Pki::open(directory, None, now).unwrap()), before);
}

#[test]
fn a_foreign_authority_is_not_renewed() {
    let folder = tempfile::tempdir().unwrap();
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let pki = Pki::open(folder.path(), None, now).unwrap();
    let foreign = params("corporate-ca", None, pki.now_s, pki.now_s + DAY_S);
    let ca_key = KeyPair::from_pem(&pki.authority.key_pem()).unwrap();
    let foreign = foreign.self_signed(&ca_key).unwrap().pem();
    fs::write(pki.authority(), &foreign).unwrap();
    let pki = Pki::open(folder.path(), None, now).unwrap();
    assert_eq!(pki.authority_pem(), foreign);
}

#[test]
fn a_new_first_ca_reissues_all_and_its_renewal_keeps_the_bundle() {
    let (ours, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let [old_ca, old_server, old_key, _] = pems(ours.path(), now, &[]);
    let new = Pki::open(other.path(), None, now).unwrap();
    let bundle = new.authority_pem().to_owned() + &old_ca;
    fs::write(ours.path().join("pki/ca.crt"), &bundle).unwrap();
    fs::copy(new.authority_key(), ours.path().join("pki/ca.key")).unwrap();
    let [_, server, key, admin] = pems(ours.path(), now, &[]);
    let is_new = |pem: &str| is_issued_by(pem.as_bytes(), bundle.as_bytes());
    assert!(is_new(&server) && is_new(&admin) && !is_new(&old_server) && key == old_key);
    let [renewed, ..] = pems(ours.path(), now + TimeDelta::days(3_300), &[]);
    assert!(renewed != bundle && renewed.ends_with(&old_ca));
}

#[test]
fn keys_are_the_owners_alone() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path();
    let pki = Pki::open(directory, None, std::time::SystemTime::now().into()).unwrap();
    for path in [
        pki.administrator().unwrap().key,
        pki.agent("agent-1").unwrap().key,
        pki.authority_key(),
    ] {
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600,
            "{}",
            path.display()
        );
    }
}

#[test]
fn a_given_ca_must_be_able_to_sign() {
    let now = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    let ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for (is_ca, key_usages, days_left, refusal) in [
        (ca, vec![], 1, None),
        (ca, vec![KeyUsagePurpose::KeyCertSign], 1, None),
        (ca, vec![KeyUsagePurpose::CrlSign], 1, Some("is not a CA")),
        (IsCa::ExplicitNoCa, vec![], 1, Some("is not a CA")),
        (ca, vec![], 0, Some("expired at 2027-01-15T08:00:00Z")),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let pki = folder.path().join("pki");
        let now_s = now.timestamp();
        let mut given = params("company", None, now_s, now_s + days_left * DAY_S);
        given.is_ca = is_ca;
        given.key_usages = key_usages;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        fs::create_dir(&pki).unwrap();
        fs::write(pki.join("ca.crt"), given.self_signed(&key).unwrap().pem()).unwrap();
        fs::write(pki.join("ca.key"), key.serialize_pem()).unwrap();
        let opened = Pki::open(folder.path(), None, now).unwrap();
        match (opened.check_authority(), refusal) {
            (Ok(()), None) => {}
            (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
            (result, _) => panic!("{result:?}, but expected {refusal:?}"),
        }
    }
}
