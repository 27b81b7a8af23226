//! Keeps the files of a pod's `podCertificate` and `clusterTrustBundle` sources (KEP-4317, KEP-3257).
//!
//! Each certificate has a new key, which never leaves the node. The old files stay until the signer has issued the next certificate.

use std::time::Duration;

use backon::BackoffBuilder;
use futures::future::join_all;
use rcgen::{CertificateParams, DistinguishedName, KeyPair, RsaKeySize};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};
use types::certificates::PATH_FIELDS;
use types::json::text;
use types::pod::{Pod, ProjectedSource};

use super::TokenState::{Failed, Issued};
use super::{
    CALL_TIMEOUT, Publish, RETRY_BACKOFF, RETRY_LONGEST, TokenClient, TokenSource, TokenState, Warn,
};
use crate::proto::storage_request::Kind;
use crate::proto::{CertificateOrder, PodCertificate, PodVolume, StorageRequest, StorageResponse};
use crate::session::jitter::Jitter;

const BUNDLE_INTERVAL: Duration = Duration::from_secs(60);
/// Of one pod.
const CERTIFICATES_MAX: u32 = 32;

/// How long after its time a refresh counts as overdue, as in the kubelet.
const OVERDUE_AFTER: Duration = Duration::from_secs(600);

/// Of the certificate that the pod has. Each is warned of once.
#[derive(Default)]
struct Deadlines {
    overdue: Option<Instant>,
    expiry: Option<Instant>,
}

impl Deadlines {
    fn of(issued: &PodCertificate) -> Self {
        let after = |ms: i64| Instant::now() + Duration::from_millis(ms.max(0).unsigned_abs());
        Self {
            overdue: Some(after(issued.refresh_in_ms) + OVERDUE_AFTER),
            expiry: (issued.expires_in_ms != 0).then(|| after(issued.expires_in_ms)),
        }
    }

    fn warn_if_passed(&mut self, error: &str, warn: Warn<'_>) {
        for (deadline, reason, state) in [
            (
                &mut self.overdue,
                "CertificateOverdueForRefresh",
                "is overdue for a refresh",
            ),
            (&mut self.expiry, "CertificateExpired", "has expired"),
        ] {
            if deadline.take_if(|at| *at <= Instant::now()).is_some() {
                warn(reason, format!("The pod's certificate {state}: {error}"));
            }
        }
    }
}

impl TokenClient {
    pub(super) async fn keep_trust_bundles(&self, pod: &Pod, publish: Publish<'_>) {
        let files = Vec::from_iter(
            sources(pod, |it| &it.cluster_trust_bundle)
                .into_iter()
                .map(|(volume, it)| TokenSource::pem(volume, text(&it["path"]))),
        );
        if files.is_empty() {
            return;
        }
        let mut jitter = Jitter::of(0, &pod.metadata.uid);
        for retry in RETRY_BACKOFF.build() {
            let states: Vec<_> = match self.ask(Kind::TrustBundles(reference(pod))).await {
                Ok(answer) => answer
                    .trust_bundles
                    .into_iter()
                    .map(|it| {
                        (
                            TokenSource::pem(&it.volume, &it.path),
                            if it.error.is_empty() {
                                Issued(it.pem)
                            } else {
                                Failed(it.error)
                            },
                        )
                    })
                    .collect(),
                Err(why) => files
                    .iter()
                    .map(|it| (it.clone(), Failed(why.clone())))
                    .collect(),
            };
            let is_complete = states.iter().all(|it| matches!(it.1, Issued(_)));
            publish(states);
            sleep(jitter.spread(if is_complete { BUNDLE_INTERVAL } else { retry })).await;
        }
    }

    pub(super) async fn keep_certificates(&self, pod: &Pod, publish: Publish<'_>, warn: Warn<'_>) {
        let all = sources(pod, |it| &it.pod_certificate)
            .into_iter()
            .zip(0..)
            .map(|((volume, source), position)| async move {
                let set = |states: [TokenState; 3]| {
                    publish(
                        PATH_FIELDS
                            .iter()
                            .zip(states)
                            .filter_map(|(field, state)| {
                                Some((TokenSource::pem(volume, source[field].as_str()?), state))
                            })
                            .collect(),
                    )
                };
                let Err(why) = self
                    .keep_certificate(pod, position, text(&source["keyType"]), &set, warn)
                    .await;
                set(failed(&why));
            });
        join_all(Vec::from_iter(all)).await;
    }

    /// Ends only if no retry can help. `set` takes the files in the order of `PATH_FIELDS`.
    async fn keep_certificate(
        &self,
        pod: &Pod,
        position: u32,
        key_type: &str,
        set: &(dyn Fn([TokenState; 3]) + Sync),
        warn: Warn<'_>,
    ) -> Result<std::convert::Infallible, String> {
        if position >= CERTIFICATES_MAX {
            return Err(format!(
                "a pod may project at most {CERTIFICATES_MAX} certificates"
            ));
        }
        let mut jitter = Jitter::of(0, &pod.metadata.uid);
        let mut deadlines = Deadlines::default();
        loop {
            let (turn, wanted) = (self.key_generation.acquire().await, key_type.to_owned());
            let generated = tokio::task::spawn_blocking(move || generate(&wanted))
                .await
                .map_err(|it| it.to_string())?;
            drop(turn);
            let (key, stub) = generated.map_err(|error| {
                format!("failed to generate a key of the type {key_type:?}: {error}")
            })?;
            let order = CertificateOrder {
                pod: Some(reference(pod)),
                position,
                stub,
            };
            let (mut backoff, mut logged) = (RETRY_BACKOFF.build(), String::new());
            let issued = loop {
                let answer = self.ask(Kind::Certificate(order.clone())).await;
                let error = match answer.and_then(|it| {
                    it.certificate
                        .ok_or("the server sent no certificate".to_owned())
                }) {
                    Ok(issued) => break issued,
                    Err(error) => error,
                };
                set(failed(&error));
                deadlines.warn_if_passed(&error, warn);
                let retry = backoff.next().expect("the back-off is endless");
                if retry == RETRY_LONGEST && error != logged {
                    tracing::warn!(
                        pod = pod.path(),
                        error,
                        "failed to get a pod certificate; retrying"
                    );
                    logged = error;
                }
                sleep(jitter.spread(retry)).await;
            };
            deadlines = Deadlines::of(&issued);
            set([format!("{key}{}", issued.chain), key, issued.chain].map(Issued));
            sleep(
                Duration::from_millis(issued.refresh_in_ms.max(0).unsigned_abs())
                    + jitter.spread(RETRY_LONGEST),
            )
            .await;
        }
    }

    async fn ask(&self, kind: Kind) -> Result<StorageResponse, String> {
        let dialer = self.dialer.get().ok_or("the agent is not connected")?;
        let _turn = self.calls.acquire().await;
        let answer = timeout(
            CALL_TIMEOUT,
            dialer.storage(StorageRequest { kind: Some(kind) }),
        )
        .await
        .map_err(|_| "the server did not answer in time")?;
        answer.map_err(|it| it.to_string())
    }
}

fn failed(why: &str) -> [TokenState; 3] {
    [why; 3].map(|it| Failed(it.to_owned()))
}

/// Each with the name of its volume.
fn sources(pod: &Pod, kind: fn(&ProjectedSource) -> &Option<Value>) -> Vec<(&str, &Value)> {
    pod.spec
        .volumes
        .iter()
        .flat_map(|volume| {
            volume
                .projections()
                .flat_map(kind)
                .map(|it| (&*volume.name, it))
        })
        .collect()
}

fn reference(pod: &Pod) -> PodVolume {
    PodVolume {
        namespace: pod.metadata.namespace.clone(),
        pod: pod.metadata.name.clone(),
        uid: pod.metadata.uid.clone(),
        volume: String::new(),
    }
}

/// A private key in PEM, and an empty signing request for it.
fn generate(key_type: &str) -> Result<(String, Vec<u8>), rcgen::Error> {
    let key = match key_type {
        "RSA3072" => KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_3072)?,
        "RSA4096" => KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_4096)?,
        "ECDSAP256" => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        "ECDSAP384" => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?,
        "ECDSAP521" => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512)?,
        "MLDSA44" => KeyPair::generate_for(&rcgen::PKCS_ML_DSA_44)?,
        "MLDSA65" => KeyPair::generate_for(&rcgen::PKCS_ML_DSA_65)?,
        "MLDSA87" => KeyPair::generate_for(&rcgen::PKCS_ML_DSA_87)?,
        "ED25519" => {
            // rcgen would write version 2 of PKCS #8, which OpenSSL 3.0 cannot read.
            let document = aws_lc_rs::signature::Ed25519KeyPair::generate()
                .and_then(|it| it.to_pkcs8v1())
                .map_err(|_| rcgen::Error::RingUnspecified)?;
            KeyPair::try_from(document.as_ref())?
        }
        _ => return Err(rcgen::Error::KeyGenerationUnavailable),
    };
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    Ok((
        key.serialize_pem(),
        params.serialize_request(&key)?.der().to_vec(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ml_dsa_key_is_written_as_its_seed() {
        for (key_type, algorithm) in [
            ("MLDSA44", &rcgen::PKCS_ML_DSA_44),
            ("MLDSA65", &rcgen::PKCS_ML_DSA_65),
            ("MLDSA87", &rcgen::PKCS_ML_DSA_87),
        ] {
            let (pem, request) = generate(key_type).unwrap();
            let key = KeyPair::from_pem(&pem).unwrap();

            assert_eq!(key.algorithm(), algorithm);
            // PKCS #8 around 32 bytes (RFC 9881).
            assert_eq!(key.serialized_der().len(), 54);
            let public = key.public_key_raw();
            assert!(request.windows(public.len()).any(|it| it == public));
        }
    }
}
