//! The identity of a connection from another server.
//!
//! Raft authorizes a peer by name. When a removed server's name is given to a new one, the old certificate is known by its key
//! and gets a name that is no member's.

use apiserver::request::ClientCertificate;
use eventstore::Digest;
use replica::Replica;
use replica::membership::replaced::is_replaced;
use seams::PeerIdentity;
use security::authority::SERVERS_GROUP;
use std::time::Duration;
use x509_parser::prelude::{FromDer, X509Certificate};

const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Peer {
    name: String,
    /// The digest of the public key, as member records have it.
    key: String,
    is_replaced: bool,
}

impl Peer {
    /// None if the certificate is not a server's.
    pub fn of(replica: &Replica, certificate: &ClientCertificate, der: &[u8]) -> Option<Self> {
        let mut groups = certificate.organizations.iter();
        groups.find(|group| *group == SERVERS_GROUP)?;
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let key: &[u8] = &parsed.public_key().subject_public_key.data;
        let (name, key) = (&certificate.common_name, Digest::of(&[key]).to_string());
        Some(Self {
            is_replaced: is_replaced(&replica.view(), name, &key),
            name: name.clone(),
            key,
        })
    }

    pub fn identity(&self) -> PeerIdentity {
        let name = if self.is_replaced {
            format!("the former {}", self.name)
        } else {
            self.name.clone()
        };
        PeerIdentity { name }
    }

    /// Resolves when the identity no longer holds. The connection must close then, because its open streams keep theirs.
    pub async fn changed(&self, replica: &Replica) {
        let mut wakeups = replica.wakeups(RECHECK_INTERVAL);
        while is_replaced(&replica.view(), &self.name, &self.key) == self.is_replaced {
            wakeups.next().await;
        }
    }
}
