//! Keeps the ConfigMap `kube-system/extension-apiserver-authentication`, from which extension API servers learn whom to trust.
//!
//! Each server records its CAs in an annotation, and the data is their union. The leader drops the entries of removed servers.

use super::credentials::Credentials;
use crate::config::Config;
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::{Plan, Registry};
use apiserver::server_write;
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Intent, Key, View};
use security::{https, tls};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use settings::table::{FRONT_PROXY_CA, FRONT_PROXY_NAMES};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use types::json::text;
use types::write::Operation;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "extension-apiserver-authentication";
const ANNOTATION: &str = "reckon.dev/server-trust";
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// How often the certificates' files are read again.
const FILE_INTERVAL: Duration = Duration::from_secs(1);
const PEM_LINE_CHARS: usize = 64;
/// Only the aggregator's own headers are published, because every server removes these from a client's request.
const HEADERS: [(&str, &str); 4] = [
    ("requestheader-username-headers", "X-Remote-User"),
    ("requestheader-uid-headers", "X-Remote-Uid"),
    ("requestheader-group-headers", "X-Remote-Group"),
    ("requestheader-extra-headers-prefix", "X-Remote-Extra-"),
];

/// What one server wants trusted. Certificates are DER in base64.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Trust {
    client_cas: BTreeSet<String>,
    proxy_cas: BTreeSet<String>,
    proxy_names: BTreeSet<String>,
}

pub(super) struct Publisher {
    pub registry: Registry,
    pub config: Config,
    pub credentials: Arc<Credentials>,
}

fn key() -> Key {
    Key::new("configmaps", NAMESPACE, NAME)
}

#[async_trait]
impl ControlLoop for Publisher {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "front-proxy-trust",
            runs_on: RunsOn::EveryServer,
            triggers: vec![
                Trigger::Object(Key::namespace_object(NAMESPACE)),
                Trigger::Object(key()),
            ],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, leads: bool) -> Duration {
        if view.get(&Key::namespace_object(NAMESPACE)).is_none() {
            return RESYNC_INTERVAL;
        }
        let (registry, replica, key) = (&self.registry, self.registry.replica(), key());
        let status = replica.node().status();
        let members = BTreeSet::from_iter(status.members.iter().map(|one| one.peer.name.as_str()));
        if members.contains(replica.name())
            && let Some(own) = own_trust(&self.config, &self.credentials)
        {
            let members = leads.then_some(&members);
            let write = |view: &View| {
                let stored = view.get(&key).map(|object| object.to_value());
                write(stored, replica.name(), &own, members)
            };
            let mut planner = |view: &View| {
                let write = write(view).map(|operation| registry.resolve(key.clone(), operation));
                let intent = Intent::Reconcile {
                    what: "publish the front-proxy CAs".into(),
                };
                Ok(Plan::new(intent, Vec::from_iter(write.transpose()?)))
            };
            if write(&view).is_some()
                && let Err(error) = server_write::objects(registry, &mut planner).await
            {
                tracing::debug!(%error, "failed to update {NAMESPACE}/{NAME}; retrying");
            }
        }
        FILE_INTERVAL
    }
}

/// None while a file cannot be read.
fn own_trust(config: &Config, credentials: &Credentials) -> Option<Trust> {
    let encoded = |pem: &[u8]| {
        BTreeSet::from_iter(
            https::certificates(pem)
                .iter()
                .map(|der| STANDARD.encode(der)),
        )
    };
    let read =
        |path: &Path| Some(encoded(&text_file::read(path).ok()?)).filter(|all| !all.is_empty());
    let chain = https::certificates(&credentials.identity().ok()?.cert_pem);
    let mut trust = Trust {
        client_cas: read(&config.ca)?,
        proxy_cas: BTreeSet::new(),
        proxy_names: [tls::client_certificate(chain.first()?)?.common_name].into(),
    };
    if let Some(ca) = credentials.own_ca() {
        trust.proxy_cas = encoded(ca.as_bytes());
    }
    let settings = credentials.settings();
    if let Some(ca) = settings.path(&FRONT_PROXY_CA) {
        let cas = read(&ca).filter(|cas| cas.is_disjoint(&trust.client_cas))?;
        trust.proxy_cas.extend(cas);
        trust.proxy_names.extend(settings.list(&FRONT_PROXY_NAMES));
    }
    Some(trust)
}

/// None if `stored` is right. With `members`, other servers' entries are dropped.
fn write(
    stored: Option<Value>,
    server: &str,
    own: &Trust,
    members: Option<&BTreeSet<&str>>,
) -> Option<Operation> {
    let mut object = stored.clone().unwrap_or_else(|| {
        json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": NAME, "namespace": NAMESPACE}})
    });
    let recorded = text(&object["metadata"]["annotations"][ANNOTATION]);
    let mut servers: BTreeMap<String, Trust> = serde_json::from_str(recorded).unwrap_or_default();
    servers.retain(|name, _| members.is_none_or(|members| members.contains(name.as_str())));
    servers.insert(server.to_owned(), own.clone());
    object["metadata"]["annotations"][ANNOTATION] = json!(json!(servers).to_string());
    let mut all = Trust::default();
    for trust in servers.into_values() {
        all.client_cas.extend(trust.client_cas);
        all.proxy_cas.extend(trust.proxy_cas);
        all.proxy_names.extend(trust.proxy_names);
    }
    let data = &mut object["data"];
    data["client-ca-file"] = json!(pem(&all.client_cas));
    data["requestheader-client-ca-file"] = json!(pem(&all.proxy_cas));
    data["requestheader-allowed-names"] = json!(json!(all.proxy_names).to_string());
    for (name, header) in HEADERS {
        data[name] = json!(json!([header]).to_string());
    }
    match stored {
        None => Some(Operation::Create(object)),
        Some(stored) => (stored != object).then_some(Operation::Update(object)),
    }
}

fn pem(certificates: &BTreeSet<String>) -> String {
    let block = |base64: &String| {
        let lines = base64.as_bytes().chunks(PEM_LINE_CHARS);
        let lines = Vec::from_iter(lines.map(String::from_utf8_lossy)).join("\n");
        format!("-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n")
    };
    certificates.iter().map(block).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_add_their_cas_and_the_leader_drops_those_of_removed_servers() {
        let mut stored = None;
        // The server, its CA, the members if it leads; whether it writes, and the CAs after that.
        for (server, ca, members, writes, expected) in [
            ("a", "AAAA", Some(vec!["a", "b"]), true, vec!["AAAA"]),
            ("b", "BBBB", None, true, vec!["AAAA", "BBBB"]),
            (
                "a",
                "AAAA",
                Some(vec!["a", "b"]),
                false,
                vec!["AAAA", "BBBB"],
            ),
            ("b", "CCCC", None, true, vec!["AAAA", "CCCC"]),
            ("a", "AAAA", Some(vec!["a"]), true, vec!["AAAA"]),
        ] {
            let own = Trust {
                proxy_cas: [ca.to_owned()].into(),
                ..Trust::default()
            };
            let members = members.map(BTreeSet::from_iter);
            let operation = write(stored.clone(), server, &own, members.as_ref());
            assert_eq!(operation.is_some(), writes, "{server} {ca}");
            if let Some(Operation::Create(object) | Operation::Update(object)) = operation {
                stored = Some(object);
            }
            let data = &stored.as_ref().unwrap()["data"];
            let lines = text(&data["requestheader-client-ca-file"]).lines();
            let found = Vec::from_iter(lines.filter(|line| !line.starts_with('-')));
            assert_eq!(found, expected);
        }
    }
}
