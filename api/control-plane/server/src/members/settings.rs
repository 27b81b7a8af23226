//! The parts of a server that the routes for members, joins and certificates need.

use crate::cluster_settings::InForce;
use apiserver::secrets::KeyFile;
use archive::recovery_key::Keeper;
use protocol::Voter;
use security::authority::CurrentTrust;
use security::revocation::Connections;
use std::net::SocketAddr;
use std::sync::Arc;

/// The name of the virtual IP among the servers. It is that of a kubeconfig's current context.
const VIRTUAL_IP_NAME: &str = "reckon";

pub(crate) struct Settings {
    pub trust: CurrentTrust,
    pub connections: Connections,
    pub in_force: InForce,
    pub secrets_key_file: Option<KeyFile>,
    /// It knows which servers have the keys. None in the simulation.
    pub keeper: Option<Arc<Keeper>>,
    /// The port of the virtual IP.
    pub port: u16,
}

impl Settings {
    /// The contents of the key file, for a server that joins with a token.
    pub fn secrets_key(&self) -> Option<String> {
        Some(self.secrets_key_file.as_ref()?.text().ok()?.to_string())
    }

    /// The addresses for a kubeconfig or a join: the virtual IP, if there is one, and then the voters.
    pub fn endpoints(&self, voters: Vec<Voter>) -> Vec<Voter> {
        let first = self.in_force.values().virtual_ip().map(|ip| Voter {
            name: VIRTUAL_IP_NAME.to_owned(),
            url: format!("https://{}", SocketAddr::new(ip, self.port)),
        });
        first.into_iter().chain(voters).collect()
    }

    /// The cluster's CA bundle.
    pub fn ca_pem(&self) -> String {
        self.trust.borrow().ca_pem.clone()
    }
}
