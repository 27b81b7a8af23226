//! Keeps a server's connections in step with its certificate files and with the revocations in the log.
//!
//! The certificate, its key, the CA bundle and the CA's key are reloaded together, because a new one of each may need the others.

use crate::Config;
use raft_grpc::TonicNetwork;
use replica::Replica;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use security::authority::{Authority, CurrentTrust, Issued, Trust, check, renewal};
use security::revocation::{Connections, PeerVerifier, RevocationList};
use security::tls::{Acceptor, Identity, TlsError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

const REVOCATIONS_INTERVAL: Duration = Duration::from_millis(100);
const FILES_INTERVAL: Duration = Duration::from_secs(1);
/// Handshakes that began before a CA was dropped have ended by then.
const REVERIFY_FOR: Duration = Duration::from_secs(15);

pub(crate) type MakeAcceptor = Box<dyn Fn(&Identity) -> Result<Acceptor, TlsError> + Send + Sync>;

pub(crate) struct Credentials {
    pub config: Config,
    pub replica: Replica,
    pub network: Arc<TonicNetwork>,
    pub trust: CurrentTrust,
    pub connections: Connections,
    pub acceptor: watch::Sender<Acceptor>,
    pub make_acceptor: MakeAcceptor,
    /// It has the front proxy's CA, which the acceptor depends on.
    pub frontend: watch::Receiver<Arc<security::Frontend>>,
}

/// What is in use.
#[derive(PartialEq)]
struct Loaded {
    identity: Identity,
    ca_key: Option<String>,
}

impl Credentials {
    /// Applies the stored revocations now, and follows all changes in a task.
    pub fn start(self, identity: Identity) -> tokio::task::AbortHandle {
        let ca_key = read_ca_key(&self.config).unwrap_or_default();
        let revocations = self.connections.revocations(&self.replica.view());
        self.reconnect_peers(&identity, &revocations);
        let authority = self.trust.borrow().authority.clone();
        self.publish(&identity, authority);
        let loaded = Loaded { identity, ca_key };
        tasks::spawn("credentials", async move {
            let (identity, current) = watch::channel(Arc::new(loaded));
            tokio::join!(
                self.follow_files(&identity),
                self.follow_front_proxy(current.clone()),
                self.follow_revocations(current, revocations)
            );
        })
    }

    async fn follow_front_proxy(&self, loaded: watch::Receiver<Arc<Loaded>>) {
        let mut frontend = self.frontend.clone();
        while frontend.changed().await.is_ok() {
            match (self.make_acceptor)(&loaded.borrow().identity) {
                Ok(acceptor) => drop(self.acceptor.send_replace(acceptor)),
                Err(error) => {
                    tracing::error!(%error, "failed to configure TLS for the front proxy")
                }
            }
        }
    }

    async fn follow_revocations(
        &self,
        mut loaded: watch::Receiver<Arc<Loaded>>,
        mut known: Arc<RevocationList>,
    ) {
        let mut wakeups = self.replica.wakeups(REVOCATIONS_INTERVAL);
        loop {
            tokio::select! {
                () = wakeups.next() => {}
                Ok(()) = loaded.changed() => loaded.mark_changed(),
            }
            let list = self.connections.revocations(&self.replica.view());
            let is_new = list.revision != known.revision;
            let mut added = list.all.iter().skip(known.all.len());
            if added.any(|it| it.may_cover_a_server()) || loaded.has_changed().unwrap_or(false) {
                let loaded = loaded.borrow_and_update().clone();
                self.reconnect_peers(&loaded.identity, &list);
            }
            known = list;
            if is_new {
                // After a crash the server accepts connections before it has replayed its log.
                let store = self.replica.store().clone();
                spawn_blocking(move || {
                    if let Err(error) = store.flush() {
                        tracing::warn!(%error, "failed to flush the state after a revocation");
                    }
                });
            }
        }
    }

    fn reconnect_peers(&self, identity: &Identity, revocations: &Arc<RevocationList>) {
        match PeerVerifier::new(&identity.ca_pem, revocations.clone()) {
            Ok(verifier) => {
                let (certificate, key) = (&identity.cert_pem, &identity.key_pem);
                self.network.set_tls(certificate, key, Arc::new(verifier));
            }
            Err(error) => tracing::error!(error, "failed to configure TLS for the other servers"),
        }
    }

    async fn follow_files(&self, loaded: &watch::Sender<Arc<Loaded>>) {
        let mut last_error = None;
        // Since a CA was dropped: until when connections are verified again, and the last one that was.
        let mut reverify: Option<(Instant, u64)> = None;
        loop {
            self.replica.tick(FILES_INTERVAL).await;
            let before = loaded.borrow().clone();
            match self.reload(&before).await {
                Ok(None) => last_error = None,
                Ok(Some(after)) => {
                    tracing::info!("reloaded the server's certificates");
                    let kept = renewal::authority_keys(&after.identity.ca_pem);
                    let earlier = renewal::authority_keys(&before.identity.ca_pem);
                    if earlier.iter().any(|key| !kept.contains(key)) {
                        reverify = Some((Instant::now() + REVERIFY_FOR, 0));
                    }
                    loaded.send_replace(Arc::new(after));
                    last_error = None;
                }
                Err(error) => {
                    if last_error.replace(error.clone()).as_ref() != Some(&error) {
                        tracing::error!(
                            error,
                            "failed to reload the server's certificates; keeping the previous ones"
                        );
                    }
                }
            }
            let now_s = UnixTime::now().as_secs() as i64;
            self.connections.close_expired(now_s);
            if let Some((until, after)) = reverify {
                let (connections, trust) = (self.connections.clone(), self.trust.borrow().clone());
                let closing = move || connections.close_untrusted(&trust.ca_pem, after);
                let last = spawn_blocking(closing).await.unwrap_or(after);
                reverify = (Instant::now() < until).then_some((until, last));
            }
        }
    }

    /// None if the files are unchanged. An error leaves everything as it is.
    async fn reload(&self, before: &Loaded) -> Result<Option<Loaded>, String> {
        let config = self.config.clone();
        let read = move || -> Result<Loaded, TlsError> {
            let (identity, ca_key) = (
                Identity::read(&config.identity_files())?,
                read_ca_key(&config)?,
            );
            Ok(Loaded { identity, ca_key })
        };
        let after = spawn_blocking(read).await;
        let after = after.map_err(|error| error.to_string())?;
        let after = after.map_err(|error| error.to_string())?;
        if after == *before {
            return Ok(None);
        }
        let acceptor = (self.make_acceptor)(&after.identity).map_err(|error| error.to_string())?;
        if let (Ok(()), Err(error)) = (verify(&before.identity), verify(&after.identity)) {
            let (certificate, ca) = (self.config.cert.display(), self.config.ca.display());
            return Err(format!("{certificate} is not valid under {ca}: {error}"));
        }
        let authority = after.ca_key.as_ref().map(|key| {
            let authority = Authority::new(&after.identity.ca_text(), key);
            authority.map(Arc::new)
        });
        self.publish(&after.identity, authority.transpose()?);
        self.acceptor.send_replace(acceptor);
        Ok(Some(after))
    }

    fn publish(&self, identity: &Identity, authority: Option<Arc<Authority>>) {
        let own = Issued::from_pem(&identity.cert_pem);
        if let Some(own) = &own {
            self.replica.set_certificate_expiry(own.ends_s);
        }
        self.trust.send_replace(Arc::new(Trust {
            ca_pem: identity.ca_text(),
            authority,
            own,
            chain_pem: identity.cert_pem.to_vec(),
        }));
    }
}

/// As the other servers verify it.
fn verify(identity: &Identity) -> Result<(), rustls::Error> {
    let chain = Vec::from_iter(CertificateDer::pem_slice_iter(&identity.cert_pem).flatten());
    check::verify_chain(&chain, &identity.ca_pem, UnixTime::now())
}

/// None if this server is not to have it.
fn read_ca_key(config: &Config) -> Result<Option<String>, TlsError> {
    let read = config.ca_key.as_ref().map(|path| {
        text_file::read_to_string(path).map_err(|error| TlsError::Read {
            path: path.clone(),
            why: error.to_string(),
        })
    });
    read.transpose()
}
