//! Joins a server to a cluster before it starts: it learns its member id and gets a certificate for its own key.
//!
//! With a token, it fetches the CA certificate over an unverified connection, checks it against the token's digest, and only then sends the
//! token's secret over a connection verified by that CA. The result is stored in `pki/`, so later starts contact other servers only to
//! renew the certificate. The private key never leaves this machine.

pub mod node;
pub mod pin;
mod token;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use http::StatusCode;
use protocol::{JoinedServer, JoiningServer};
use rcgen::{CertificateParams, KeyPair};
use security::authority;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use server::config::SettingsSource;
use tokio::time::{Instant, sleep, timeout};

use crate::files;
use client::kubeconfig;
use client::kubeconfig::{NamedUser, User};
use client::rest::{Client, RequestError};

pub use token::{Kind, Token, TokenArgs};

const JOIN_PATH: &str = "/reckon/v1/join";
/// How long to retry servers that are unreachable or have no leader.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(1);
/// For each of those that may sign a certificate anew: a start waits for it.
const SIGN_LIMIT: Duration = Duration::from_secs(3);

/// The inputs of a join.
pub struct JoinRequest<'a> {
    pub data_dir: &'a Path,
    /// `https://host:port` of servers that are there.
    pub servers: &'a [String],
    pub credential: JoinCredential<'a>,
    /// False if the flags name a key file or a KMS, so that no key is left in the data directory.
    pub stores_secrets_key: bool,
}

pub enum JoinCredential<'a> {
    /// A token of `reckon member add`.
    Token(&'a Token),
    /// A reusable token, with which the server chooses its name and its `host:port`.
    ServerToken {
        token: &'a Token,
        name: &'a str,
        address: &'a str,
    },
    /// A certificate that somebody else made.
    Certificate(&'a Files),
    /// The key that came with a token before.
    Key,
}

/// Where a server's or an agent's certificates lie.
#[derive(Clone, Debug)]
pub struct Files {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// A server's identity in its cluster, stored in `pki/server.json`.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Membership {
    pub id: u64,
    pub name: String,
    /// Under which the others know it.
    pub address: String,
    /// The cluster's name to raft.
    pub cluster: String,
    /// `pki/ca.key` came with `--init` or a server token, and the server signs its own certificate at each start.
    #[serde(default)]
    pub has_authority_key: bool,
    /// The flags of the server that admitted it. Below format level 11 they have the address ranges and the virtual IP.
    #[serde(default)]
    pub flags: Option<Vec<String>>,
}

/// Where a server that joined by a token keeps its certificates.
pub fn files(data_dir: &Path) -> Files {
    let pki = data_dir.join("pki");
    Files {
        ca: pki.join("ca.crt"),
        cert: pki.join("server.crt"),
        key: pki.join("server.key"),
    }
}

/// What this directory's server is, if it has come in before.
pub fn known(data_dir: &Path) -> Result<Option<Membership>> {
    read_json(&membership_file(data_dir))
}

/// Records what this directory's server is.
pub fn remember(data_dir: &Path, membership: &Membership) -> Result<()> {
    write_json(&membership_file(data_dir), membership)
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(value).context("failed to encode JSON")? + "\n";
    write(path, text.as_bytes(), 0o644)
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map(Some)
            .with_context(|| format!("failed to parse {}", path.display())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
    }
}

fn membership_file(data_dir: &Path) -> PathBuf {
    data_dir.join("pki/server.json")
}

/// Retries until a server accepts or rejects the join, and stores the result.
pub async fn join_cluster(join_request: &JoinRequest<'_>) -> Result<Membership> {
    let membership =
        until_admitted(join_request.data_dir, async || ask_all(join_request).await).await?;
    remember(join_request.data_dir, &membership)?;
    Ok(membership)
}

async fn until_admitted<T>(
    data_dir: &Path,
    ask: impl AsyncFn() -> Result<T, JoinError>,
) -> Result<T> {
    files::pki_directory(data_dir)?;
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let last = match ask().await {
            Ok(admitted) => return Ok(admitted),
            Err(JoinError::Fatal(error)) => return Err(error),
            Err(JoinError::Retryable(error)) => error,
        };
        if Instant::now() > deadline {
            return Err(last.context(format!(
                "no server accepted the join request within {} s",
                JOIN_TIMEOUT.as_secs()
            )));
        }
        tracing::info!(error = format!("{last:#}"), "failed to join; retrying");
        sleep(RETRY).await;
    }
}

/// Gets another certificate for a server that came in by a token, when its own ends before the authority does, the authority's end is near, or
/// the authority is being replaced. If no server can sign, as when all are started at once, the running server asks again. Only one whose certificate has
/// ended waits for them: it could talk to nobody.
pub async fn renew(data_dir: &Path, servers: &[String]) {
    let own = files(data_dir);
    let ends_s = |path: &Path| authority::ends_s(&fs::read(path).ok()?).ok();
    let (Some(ends_s), Some(authority_ends_s)) = (ends_s(&own.cert), ends_s(&own.ca)) else {
        // The server, which needs them, says what is wrong with them.
        return;
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let left_s = ends_s - now.map_or(0, |now| now.as_secs() as i64);
    let [chain, bundle] = [&own.cert, &own.ca].map(|path| fs::read(path).unwrap_or_default());
    let is_current = authority::renewal::is_issued_by(&chain, &bundle);
    if is_current && ends_s >= authority_ends_s && left_s >= authority::RENEW_S {
        return;
    }
    let wait = if left_s > 0 {
        Duration::ZERO
    } else {
        JOIN_TIMEOUT
    };
    request_certificate(data_dir, servers, wait).await;
}

/// Asks the servers to sign this server's key again, for up to `wait`. A failure is logged.
pub async fn request_certificate(data_dir: &Path, servers: &[String], wait: Duration) {
    let deadline = Instant::now() + wait;
    let join_request = JoinRequest {
        data_dir,
        servers,
        credential: JoinCredential::Key,
        stores_secrets_key: false,
    };
    loop {
        match ask_all(&join_request).await {
            Ok(_) => {
                tracing::info!("renewed the server certificate");
                return;
            }
            Err(JoinError::Retryable(_)) if Instant::now() < deadline => sleep(RETRY).await,
            Err(JoinError::Retryable(error) | JoinError::Fatal(error)) => {
                let error = format!("{error:#}");
                tracing::warn!(
                    error,
                    "failed to renew the server certificate; retrying later"
                );
                return;
            }
        }
    }
}

/// One after the other, until one lets this server in or says no for good.
async fn ask_all(join_request: &JoinRequest<'_>) -> Result<Membership, JoinError> {
    let mut last = anyhow::anyhow!("--join lists no servers");
    for server in join_request.servers {
        let asked = match join_request.credential {
            JoinCredential::Key => ask_shortly(join_request, server).await,
            _ => ask(join_request, server).await,
        };
        match asked {
            Err(JoinError::Retryable(error)) => last = error,
            answered => return answered,
        }
    }
    Err(JoinError::Retryable(last))
}

/// One that is starting itself takes connections and does not answer, and one of the release before wants a token: others may sign.
async fn ask_shortly(
    join_request: &JoinRequest<'_>,
    server: &str,
) -> Result<Membership, JoinError> {
    match timeout(SIGN_LIMIT, ask(join_request, server)).await {
        Ok(Err(JoinError::Fatal(error))) => Err(JoinError::Retryable(error)),
        Ok(answered) => answered,
        Err(_) => Err(JoinError::Retryable(anyhow::anyhow!(
            "timed out waiting for {server}"
        ))),
    }
}

enum JoinError {
    Retryable(anyhow::Error),
    Fatal(anyhow::Error),
}

impl From<anyhow::Error> for JoinError {
    fn from(error: anyhow::Error) -> Self {
        Self::Fatal(error)
    }
}

async fn ask(join_request: &JoinRequest<'_>, server: &str) -> Result<Membership, JoinError> {
    let own = files(join_request.data_dir);
    let mut body = protocol::JoinRequest::default();
    let (authority, user) = match join_request.credential {
        JoinCredential::Token(token) | JoinCredential::ServerToken { token, .. } => {
            let authority = pin::fetch_authority(server, token).await?;
            body.token = Some(token.text.clone());
            body.certificate_request = Some(request(&own.key)?);
            if let JoinCredential::ServerToken { name, address, .. } = join_request.credential {
                body.server = Some(JoiningServer {
                    name: name.to_owned(),
                    address: address.to_owned(),
                });
            }
            (authority, User::default())
        }
        JoinCredential::Key => {
            body.certificate_request = Some(request(&own.key)?);
            (read(&own.ca)?, User::default())
        }
        JoinCredential::Certificate(files) => {
            let user = kubeconfig::certificate_user(read(&files.cert)?, read(&files.key)?);
            (read(&files.ca)?, user)
        }
    };
    let answer: JoinedServer = post(server, &authority, user, &body).await?;
    if !matches!(join_request.credential, JoinCredential::Key) {
        let copy = join_request.data_dir.join(settings::Stored::FILE);
        match &answer.settings {
            Some(settings) => {
                SettingsSource::write_copy(join_request.data_dir, settings.to_string().as_bytes())
                    .context("failed to store the cluster's settings")?
            }
            // One that an earlier member has left here.
            None => drop(fs::remove_file(copy)),
        }
    }

    // The cluster's name is taken as it is told: the authority vouches for who tells it, and need not be the one that it was made of any more.
    let mut membership = Membership {
        id: answer.id,
        name: answer.name,
        address: answer.address,
        cluster: answer.cluster,
        has_authority_key: false,
        flags: answer.flags,
    };
    if matches!(join_request.credential, JoinCredential::Certificate(_)) {
        return Ok(membership);
    }
    let certificate = answer
        .certificate
        .with_context(|| format!("the response from {server} contains no certificate"))?;
    let offered = answer.authority.unwrap_or(authority);
    // While the CA is being replaced, the signer's bundle may be a step behind the one that the operator has written here.
    let is_renewal = matches!(join_request.credential, JoinCredential::Key);
    if is_renewal && has_signer_of(&read(&own.ca)?, &offered) {
        write(&own.cert, certificate.as_bytes(), 0o644)?
    } else {
        store_certificates(&own, &offered, &certificate)?
    }
    if let Some(Some(keys)) = &answer.secrets_key
        && join_request.stores_secrets_key
    {
        crate::secret_keys::install(keys, &join_request.data_dir.join("pki"))?;
    }
    if let Some(key) = &answer.authority_key {
        write(&own.ca.with_extension("key"), key.as_bytes(), 0o600)?;
        membership.has_authority_key = true;
    }
    Ok(membership)
}

/// One join request.
async fn post<T: DeserializeOwned>(
    server: &str,
    authority: &str,
    user: User,
    body: &protocol::JoinRequest,
) -> Result<T, JoinError> {
    let client = client(server, authority, user)?;
    let failure = match client.post(JOIN_PATH, body).await {
        Ok(answer) => return Ok(answer),
        Err(failure) => failure,
    };
    match failure {
        RequestError::Rejected {
            code: StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST,
            message,
            ..
        } => Err(JoinError::Fatal(anyhow::anyhow!(
            "{server} rejected the join request: {message}"
        ))),
        failure => Err(JoinError::Retryable(failure.into())),
    }
}

fn store_certificates(own: &Files, authority: &str, certificate: &str) -> Result<()> {
    write(&own.ca, authority.as_bytes(), 0o644)?;
    write(&own.cert, certificate.as_bytes(), 0o644)
}

pub(super) fn client(server: &str, authority: &str, user: User) -> Result<Client> {
    let name = "server".to_owned();
    let servers = [(name.clone(), server.to_owned())];
    let config = kubeconfig::for_user(NamedUser { name, user }, authority, &servers);
    Client::new(&config, None)
}

fn read(path: &Path) -> Result<String> {
    text_file::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))
}

/// For a certificate of this machine's own key, which is made if there is none.
fn request(key: &Path) -> Result<String> {
    let request = CertificateParams::default().serialize_request(&own_key(key)?);
    request
        .and_then(|request| request.pem())
        .context("failed to create a certificate signing request")
}

fn own_key(path: &Path) -> Result<KeyPair> {
    match text_file::read_to_string(path) {
        Ok(pem) => KeyPair::from_pem(&pem)
            .with_context(|| format!("{} is not a PEM private key", path.display())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                .context("failed to generate a private key")?;
            write(path, key.serialize_pem().as_bytes(), 0o600)?;
            Ok(key)
        }
        Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
    }
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    files::replace(path, bytes, mode, |_| Ok(()))
}

/// Whether `bundle` has the first certificate of `other`, which is the one that signs. A renewed CA certificate counts as another.
fn has_signer_of(bundle: &str, other: &str) -> bool {
    let [bundle, other] = [bundle, other].map(|pem| security::https::certificates(pem.as_bytes()));
    other.first().is_some_and(|signer| bundle.contains(signer))
}
