//! Serial numbers, and the renewal of certificates.

use super::renewal::{Due, due, is_issued_by};
use super::testing::{NOW, NOW_S, YEAR_S, authority, request};
use super::*;

#[test]
fn serial_numbers_are_unique_and_tell_the_time_of_issue() {
    let (authority, ca_pem) = authority();
    let request = request("ignored", "ignored", &[]);
    let [first, second] = [(); 2].map(|()| {
        let signed = authority.sign_server(&request, "server-1", &["host"], NOW);
        Issued::from_pem(signed.unwrap().certificate_pem.as_bytes()).unwrap()
    });
    assert_eq!((first.issued_ms, first.is_server), (NOW.issued_ms, true));
    assert_eq!(first.key, key_of(&request).unwrap().to_string());
    assert!(first.key == second.key && first.serial != second.serial);
    let typed = format!("00:{}", first.serial.to_uppercase());
    assert_eq!(issued::normalize_serial(&typed), Ok(first.serial));
    for text in ["", "0", "serial=52", &"1".repeat(41)] {
        assert!(issued::normalize_serial(text).is_err(), "{text}");
    }
    let foreign = Issued::from_pem(ca_pem.as_bytes()).unwrap();
    assert_eq!(foreign.issued_ms, (NOW_S - YEAR_S) * 1_000);
}

#[test]
fn a_certificate_is_due_late_in_its_life_or_under_a_new_ca() {
    let ((old, old_pem), (new, new_pem)) = (authority(), authority());
    let signed = old.sign_client(&request("", "", &[]), "ann", &[], NOW, YEAR_S as u64);
    let certificate = signed.unwrap().certificate_pem;
    let after = |percent: i64, bundle: &str| {
        let now_s = NOW_S + YEAR_S * percent / 100;
        due(certificate.as_bytes(), bundle.as_bytes(), now_s)
    };
    assert_eq!(after(69, &(old_pem.clone() + &new_pem)), None);
    let expiring = Due::Expiring {
        left_s: YEAR_S / 10,
        with_authority: false,
    };
    assert_eq!(after(90, &old_pem), Some(expiring));
    let replaced = new_pem.clone() + &old_pem;
    assert_eq!(after(0, &replaced), Some(Due::OtherAuthority));

    let signed = old.sign_server(&request("", "", &[]), "server-1", &["10.0.0.1"], NOW);
    let before = signed.unwrap().certificate_pem;
    let renewed = new.renew_server(before.as_bytes(), NOW_S).unwrap();
    assert!(is_issued_by(renewed.as_bytes(), replaced.as_bytes()));
    let [before_key, renewed_key] =
        [&before, &renewed].map(|pem| Issued::from_pem(pem.as_bytes()).unwrap().key);
    assert_eq!(before_key, renewed_key);
    let usage = check::Usage::Server {
        name: "server-1",
        host: "10.0.0.1",
    };
    let now = rustls_pki_types::UnixTime::since_unix_epoch(Duration::from_secs(NOW_S as u64));
    let found = check::mismatches(renewed.as_bytes(), new_pem.as_bytes(), usage, now);
    assert_eq!(found, [""; 0]);
}
