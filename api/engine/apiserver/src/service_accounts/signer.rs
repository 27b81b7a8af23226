//! This server's private key: an RSA key in its data directory, which never enters the log or a backup.
//!
//! The server signs with it only while the log has its public half, not superseded. Otherwise it generates and publishes another.

use super::ServiceAccounts;
use super::keys::{self, PublicKey};
use crate::errors;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use eventstore::{Actor, Cause, Intent, View};
use jsonwebtoken::jwk::{Jwk, PublicKeyUse, ThumbprintHash};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use replica::Replica;
use replica::membership::stored;
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};
use types::error::StatusError;
use zeroize::Zeroizing;

/// The one algorithm that every cloud's identity federation accepts.
pub(super) const ALGORITHM: Algorithm = Algorithm::RS256;
/// PKCS #8, in DER.
const FILE: &str = "token-signing.key";
const ID_CHARS: usize = 16;
/// Signatures that are computed at once. Each takes a thread for a millisecond or two.
const SIGNATURES_MAX: usize = 4;

type Pkcs8 = Zeroizing<Vec<u8>>;

pub(super) struct PrivateKey {
    pub id: String,
    pub jwk: Jwk,
    secret: EncodingKey,
}

impl PrivateKey {
    pub fn generate_pkcs8() -> Result<Pkcs8, String> {
        let der = KeyPair::generate(KeySize::Rsa2048).and_then(|pair| pair.as_der());
        let der = der.map_err(|error| format!("failed to generate an RSA key: {error}"))?;
        Ok(Zeroizing::new(der.as_ref().to_vec()))
    }

    pub fn from_pkcs8(der: &[u8]) -> Result<Self, String> {
        // jsonwebtoken takes the PKCS #1 key, which is the third field of a PrivateKeyInfo.
        let info = x509_parser::der_parser::parse_der(der).ok();
        let fields = info.as_ref().and_then(|(_, info)| info.as_sequence().ok());
        let pkcs1 = fields.and_then(|fields| fields.get(2)?.as_slice().ok());
        let secret = EncodingKey::from_rsa_der(pkcs1.ok_or("not a PKCS #8 key")?);
        let invalid = |error: jsonwebtoken::errors::Error| error.to_string();
        let mut jwk = Jwk::from_encoding_key(&secret, ALGORITHM).map_err(invalid)?;
        let thumbprint = jwk.thumbprint(ThumbprintHash::SHA256).map_err(invalid)?;
        let mut id = hex::encode(Sha256::digest(thumbprint));
        id.truncate(ID_CHARS);
        jwk.common.key_id = Some(id.clone());
        jwk.common.public_key_use = Some(PublicKeyUse::Signature);
        Ok(Self { id, jwk, secret })
    }

    /// A key has the id that Kubernetes would give it, unless it is published under its short one.
    fn named_for(mut self, view: &View) -> Self {
        if keys::find(view, &self.id).is_none()
            && let Some(id) = keys::kubernetes_id(&serde_json::json!(self.jwk))
        {
            self.jwk.common.key_id = Some(id.clone());
            self.id = id;
        }
        self
    }

    pub fn sign(&self, claims: &Value) -> Result<String, String> {
        let mut header = Header::new(ALGORITHM);
        header.typ = None;
        header.kid = Some(self.id.clone());
        jsonwebtoken::encode(&header, claims, &self.secret).map_err(|error| error.to_string())
    }
}

/// On a slow machine, generating a key takes longer than a request may. The next request then waits for the same key.
#[derive(Default)]
pub(super) struct KeyGeneration(Mutex<Option<JoinHandle<Result<Pkcs8, String>>>>);

impl KeyGeneration {
    pub async fn resume_or_start(
        &self,
        generate: impl FnOnce() -> Result<Pkcs8, String> + Send + 'static,
    ) -> Result<Pkcs8, StatusError> {
        let mut running = self.0.lock().await;
        let result = join(running.get_or_insert_with(|| spawn_blocking(generate))).await;
        *running = None;
        result
    }
}

pub(super) struct Signer {
    replica: Replica,
    path: PathBuf,
    /// Locked while a key is being replaced.
    current: Mutex<Option<Arc<PrivateKey>>>,
    generation: KeyGeneration,
    threads: Semaphore,
}

impl Signer {
    pub fn new(replica: Replica, data_dir: &Path) -> Self {
        Self {
            replica,
            path: data_dir.join(FILE),
            current: Mutex::default(),
            generation: KeyGeneration::default(),
            threads: Semaphore::new(SIGNATURES_MAX),
        }
    }

    /// The token, and the id of the key that signed it.
    pub async fn sign(
        &self,
        claims: Value,
        deadline: Instant,
    ) -> Result<(String, String), StatusError> {
        let signing = async {
            let key = self.key(deadline).await?;
            let _thread = self.threads.acquire().await;
            let id = key.id.clone();
            Ok((blocking(move || key.sign(&claims)).await?, id))
        };
        let late = |_| Err(StatusError::timeout("timed out signing the token", 0));
        timeout_at(deadline, signing).await.unwrap_or_else(late)
    }

    async fn key(&self, deadline: Instant) -> Result<Arc<PrivateKey>, StatusError> {
        let mut current = self.current.lock().await;
        let usable = |key: &Option<Arc<PrivateKey>>, view: &View| {
            key.clone().filter(|key| self.may_sign(key, view))
        };
        if let Some(key) = usable(&current, &self.replica.view()) {
            return Ok(key);
        }
        let view = self.replica.linearizable(deadline).await;
        let view = view.map_err(|error| errors::unavailable(&error))?;
        let path = self.path.clone();
        *current = blocking(move || read(&path))
            .await?
            .map(|key| Arc::new(key.named_for(&view)));
        if let Some(key) = usable(&current, &view) {
            return Ok(key);
        }
        let der = self
            .generation
            .resume_or_start(PrivateKey::generate_pkcs8)
            .await?;
        let key = PrivateKey::from_pkcs8(&der)
            .map_err(|why| failed(&why))?
            .named_for(&view);
        // Not on another thread: if this future were dropped, a late write could replace a newer key's file.
        atomic_file::write(&self.path, &der, 0o600)
            .map_err(|error| failed(&at(&self.path, &error)))?;
        self.publish(&key, deadline).await?;
        tracing::info!(id = key.id, "published a new token signing key");
        Ok(current.insert(Arc::new(key)).clone())
    }

    fn may_sign(&self, key: &PrivateKey, view: &View) -> bool {
        let object = view.get(&keys::key(self.replica.name(), &key.id));
        let public = object.and_then(|object| stored::spec::<PublicKey>(object));
        public.is_some_and(|public| public.superseded_ms.is_none())
    }

    async fn publish(&self, key: &PrivateKey, deadline: Instant) -> Result<(), StatusError> {
        let (replica, name) = (&self.replica, self.replica.name());
        let public = PublicKey {
            jwk: key.jwk.clone(),
            superseded_ms: None,
        };
        let mut request = replica.request(Actor::Server { name: name.into() }, Cause::default());
        let intent = Intent::Reconcile {
            what: "publish a token signing key".into(),
        };
        let mut plan = |view: &View| {
            let mut changes = keys::supersede(view, Some(name), replica.now());
            changes.push(keys::put(keys::key(name, &key.id), &public));
            Ok(changes)
        };
        keys::write(replica, &mut request, deadline, intent, &mut plan).await
    }
}

impl ServiceAccounts {
    /// Makes sure that this server has a published key to sign with.
    pub async fn ensure_key(&self, deadline: Instant) -> Result<(), StatusError> {
        self.signer.key(deadline).await.map(drop)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, StatusError> {
    join(&mut spawn_blocking(work)).await
}

async fn join<T>(task: &mut JoinHandle<Result<T, String>>) -> Result<T, StatusError> {
    let result = task.await.unwrap_or_else(|panic| Err(panic.to_string()));
    result.map_err(|why| failed(&why))
}

fn failed(why: &str) -> StatusError {
    StatusError::internal(&format!("failed to generate token: {why}"))
}

fn at(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}

/// None if the file is missing or damaged. No token depends on it, so another key may take its place.
fn read(path: &Path) -> Result<Option<PrivateKey>, String> {
    let der = match std::fs::read(path) {
        Ok(der) => Zeroizing::new(der),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(at(path, &error)),
    };
    let key = PrivateKey::from_pkcs8(&der).inspect_err(|error| {
        tracing::warn!(path = %path.display(), error, "failed to parse the token signing key; replacing it");
    });
    Ok(key.ok())
}
