//! A checkpoint, signed with a server's TLS key. It carries the certificate, which is checked as of the time of signing.

use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::{Digest, Time};
use protocol::Checkpoint;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_supported_type};
use rustls::server::ParsedCertificate;
use rustls::{RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::time::Duration;
use uuid::Uuid;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The organization in the certificate of every server.
pub const SERVERS_GROUP: &str = "system:reckon:servers";
/// Starts the signed text. Nothing that TLS signs with the same key has this form.
const FORMAT: &str = "reckon checkpoint 1";
const SCHEMES: [(&str, SignatureScheme); 5] = [
    ("ES256", SignatureScheme::ECDSA_NISTP256_SHA256),
    ("ES384", SignatureScheme::ECDSA_NISTP384_SHA384),
    ("ES512", SignatureScheme::ECDSA_NISTP521_SHA512),
    ("Ed25519", SignatureScheme::ED25519),
    ("PS256", SignatureScheme::RSA_PSS_SHA256),
];

/// Signs the state of a cluster with the first key of `key_pem`.
pub fn sign(
    (cluster, revision, digest): (Uuid, u64, Digest),
    time: Time,
    certificate_pem: &[u8],
    key_pem: &[u8],
) -> Result<Checkpoint, String> {
    let key = PrivateKeyDer::from_pem_slice(key_pem).map_err(text)?;
    let key = any_supported_type(&key).map_err(text)?;
    let mut schemes = SCHEMES.iter();
    let signer = schemes.find_map(|(name, it)| Some((name, key.choose_scheme(&[*it])?)));
    let (algorithm, signer) = signer.ok_or("the server's key has an unsupported type")?;
    let chain = certificates(certificate_pem)?;
    let mut checkpoint = Checkpoint {
        format: FORMAT.to_owned(),
        cluster,
        revision,
        digest: digest.to_string(),
        time: time.milli(),
        algorithm: (*algorithm).to_owned(),
        signature: String::new(),
        certificates: chain.iter().map(|der| STANDARD.encode(der)).collect(),
    };
    let signature = signer.sign(signed_text(&checkpoint).as_bytes());
    checkpoint.signature = STANDARD.encode(signature.map_err(text)?);
    Ok(checkpoint)
}

/// Checks that a server of the authority in `ca_pem` signed it, and returns that server's name.
pub fn verify(checkpoint: &Checkpoint, ca_pem: &[u8]) -> Result<String, String> {
    if checkpoint.format != FORMAT {
        return Err(format!("unknown format {:?}", checkpoint.format));
    }
    let chain = checkpoint.certificates.iter();
    let chain = chain.map(|it| STANDARD.decode(it).map(CertificateDer::from));
    let chain = chain.collect::<Result<Vec<_>, _>>().map_err(text)?;
    let (leaf, intermediates) = chain.split_first().ok_or("it has no certificate")?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(ca_pem)?);
    let time = Time::parse(&checkpoint.time).ok_or("its time is invalid")?;
    let time = UnixTime::since_unix_epoch(Duration::from_secs(time.s().max(0) as u64));
    let algorithms = default_provider().signature_verification_algorithms;
    let parsed = ParsedCertificate::try_from(leaf).map_err(text)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, time, algorithms.all)
        .map_err(|error| format!("the CA does not vouch for its certificate: {error}"))?;
    let (_, certificate) = X509Certificate::from_der(leaf).map_err(text)?;
    let signer = server_name(&certificate).ok_or("its certificate is not a server's")?;
    let key = &certificate.public_key().subject_public_key.data;
    let signature = STANDARD.decode(&checkpoint.signature).map_err(text)?;
    let message = signed_text(checkpoint);
    let is_named = |scheme| SCHEMES.contains(&(checkpoint.algorithm.as_str(), scheme));
    let named = algorithms.mapping.iter().filter(|(it, _)| is_named(*it));
    let mut verifiers = named.flat_map(|(_, verifiers)| *verifiers);
    if verifiers.any(|it| {
        it.verify_signature(key, message.as_bytes(), &signature)
            .is_ok()
    }) {
        Ok(signer)
    } else {
        Err("its signature does not match its content".to_owned())
    }
}

fn server_name(certificate: &X509Certificate) -> Option<String> {
    let subject = certificate.subject();
    let name = subject.iter_common_name().next()?.as_str().ok()?;
    let mut groups = subject
        .iter_organization()
        .filter_map(|it| it.as_str().ok());
    groups
        .any(|it| it == SERVERS_GROUP)
        .then(|| name.to_owned())
}

/// Users keep checkpoints for years, so this text is frozen.
fn signed_text(checkpoint: &Checkpoint) -> String {
    let Checkpoint {
        cluster,
        revision,
        digest,
        time,
        ..
    } = checkpoint;
    format!("{FORMAT}\ncluster {cluster}\nrevision {revision}\ndigest {digest}\ntime {time}\n")
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.map_err(|error| format!("failed to read a certificate: {error}"))
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose,
        IsCa, KeyPair, date_time_ymd,
    };

    fn authority() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap()
    }

    /// With a certificate that was valid in 2020 only.
    fn signed(authority: &CertifiedIssuer<KeyPair>, group: &str, time: &str) -> Checkpoint {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.distinguished_name.push(DnType::CommonName, "s1");
        params
            .distinguished_name
            .push(DnType::OrganizationName, group);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2021, 1, 1);
        let both = params.signed_by(&key, authority).unwrap().pem() + &key.serialize_pem();
        let (state, time) = ((Uuid::nil(), 7, Digest::default()), Time::parse(time));
        sign(state, time.unwrap(), both.as_bytes(), both.as_bytes()).unwrap()
    }

    #[test]
    fn only_a_servers_unchanged_checkpoint_verifies_also_after_its_certificate_expired() {
        let (ca, then) = (authority(), "2020-06-01T00:00:00Z");
        let good = signed(&ca, SERVERS_GROUP, then);
        assert_eq!(verify(&good, ca.pem().as_bytes()).as_deref(), Ok("s1"));
        assert_eq!(good.certificates.len(), 1);
        let changed = |change: fn(&mut Checkpoint)| {
            let mut checkpoint = good.clone();
            change(&mut checkpoint);
            checkpoint
        };
        for (checkpoint, expected) in [
            (changed(|it| it.revision += 1), "signature"),
            (changed(|it| it.digest.replace_range(..1, "1")), "signature"),
            (changed(|it| it.cluster = Uuid::max()), "signature"),
            (
                changed(|it| it.time = "2020-07-01T00:00:00Z".into()),
                "signature",
            ),
            (changed(|it| it.algorithm = "none".into()), "signature"),
            (changed(|it| it.certificates.clear()), "no certificate"),
            (signed(&ca, "system:nodes", then), "not a server's"),
            (signed(&authority(), SERVERS_GROUP, then), "does not vouch"),
            (
                signed(&ca, SERVERS_GROUP, "2022-01-01T00:00:00Z"),
                "does not vouch",
            ),
        ] {
            let error = verify(&checkpoint, ca.pem().as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
