//! Whether the archive and the recovery key would bring the cluster back, for the status, the metrics and the console.
//!
//! Only the leader knows the archive, and only each server its key files, so servers poll each other.

use crate::SharedStatus;
use crate::recovery_key::{Keeper, Record, Sources};
use crate::reports::Proof;
use bytes::Bytes;
use eventstore::{Time, VERSION_RECOVERY, View};
use protocol::{RecoveryProof, RecoveryStatus, RecoveryWarning};
use replica::Replica;
use replica::peer_calls::{ask_peers, serve_peers};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Returns a server's own [`RecoveryStatus`] as JSON.
const METHOD_STATUS: &str = "recovery-status";
const INTERVAL: Duration = Duration::from_secs(2);

pub struct Recoverability {
    replica: Replica,
    archiving: SharedStatus,
    pub keeper: Arc<Keeper>,
    /// The answers to the last poll, by name.
    peers: Mutex<BTreeMap<String, RecoveryStatus>>,
}

impl Recoverability {
    pub fn new(replica: &Replica, archiving: SharedStatus, sources: Sources) -> Arc<Self> {
        let this = Arc::new(Self {
            replica: replica.clone(),
            archiving,
            keeper: Keeper::new(replica, sources),
            peers: Mutex::default(),
        });
        serve_peers(replica, METHOD_STATUS, &this, |this, _| {
            serde_json::to_vec(&this.own()).unwrap_or_default().into()
        });
        this
    }

    /// Polls the other servers, and logs each lost key file once. Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut logged = Vec::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let lost = self.lost_keys();
            for warning in lost.iter().filter(|it| !logged.contains(*it)) {
                tracing::warn!("{warning}");
            }
            logged = lost;
            let answers = ask_peers(&self.replica, METHOD_STATUS, Bytes::new()).await;
            let parse =
                |(name, json): (String, Bytes)| Some((name, serde_json::from_slice(&json).ok()?));
            let answers = answers.into_iter().filter_map(parse).collect();
            *self.peers.lock().unwrap_or_else(PoisonError::into_inner) = answers;
        }
    }

    /// This server's lost key files, each with its remedy.
    pub fn lost_keys(&self) -> Vec<String> {
        self.keeper.sources.lost_keys(&self.replica.view())
    }

    /// The leader's verdict, with every server's warnings.
    pub fn status(&self) -> RecoveryStatus {
        let (own, leader) = (self.own(), self.replica.node().term_and_leader());
        let peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let of_leader = leader.and_then(|(_, leader)| peers.get(&leader.name));
        let of_leader = of_leader.filter(|it| it.key_id == own.key_id);
        let all = std::iter::once(&own).chain(peers.values());
        RecoveryStatus {
            warnings: all.flat_map(|it| it.warnings.clone()).collect(),
            ..of_leader.unwrap_or(&own).clone()
        }
    }

    fn own(&self) -> RecoveryStatus {
        let view = self.replica.view();
        let record = Record::of(&view);
        let mut messages = self.lost_keys();
        messages.extend(self.keeper.sources.private_key_warning());
        if self.replica.node().status().leads() {
            messages.extend(record.iter().flat_map(record_warnings));
            messages.extend(
                crate::status(&self.replica, &self.archiving)
                    .iter()
                    .flat_map(|it| it.warnings(&self.replica)),
            );
        }
        let warnings = messages.into_iter().map(|message| RecoveryWarning {
            server: self.replica.name().to_owned(),
            message,
        });
        let reach = self.reach(&view, record.as_ref());
        RecoveryStatus {
            recoverable: reach.is_ok(),
            up_to: reach.as_ref().ok().map(|it| it.time.milli()),
            revision: reach.as_ref().ok().map(|it| it.revision),
            proof: reach.as_ref().ok().map(|it| RecoveryProof {
                server: it.server.clone(),
                read_at: it.listed.milli(),
                folded_at: it.folded.map(Time::milli),
            }),
            reason: reach.err(),
            key_id: record.map(|record| record.key_id()),
            warnings: warnings.collect(),
        }
    }

    /// The last event that can be recovered, or why there is none.
    fn reach(&self, view: &View, record: Option<&Record>) -> Result<Proof, String> {
        let archive = crate::status(&self.replica, &self.archiving).ok_or(
            "there is no continuous archive; start every server with --archive URL, or check your own backups with 'reckon backup verify'",
        )?;
        let record = record.ok_or(match view.level < VERSION_RECOVERY {
            true => "the cluster has no recovery key; upgrade every server, run 'reckon upgrade finish', and then 'reckon recovery-key create FILE'",
            false => "the cluster has no recovery key; run 'reckon recovery-key create FILE'",
        })?;
        if let Some(error) = &archive.error {
            return Err(format!("the archive cannot be checked or written: {error}"));
        }
        let point = archive.archived_keys.clone();
        let point = point.ok_or("no leader has checked the archive yet")??;
        let (archived, key_id) = (&point.record.bundles, record.key_id());
        let opened = Vec::from_iter(archived.values().filter(|it| it.key_id == key_id));
        let needed = Sources::needed_secrets_key(point.encryption);
        let lacking = if opened.is_empty() {
            "any server's bundle"
        } else if needed.is_some() && opened.iter().all(|it| it.secrets_key != needed) {
            "the key of the Secrets"
        } else if archived.values().any(|it| it.ca.is_some())
            && opened.iter().all(|it| it.ca.is_none())
        {
            "the CA"
        } else {
            let proof = archive.proof()?;
            // A recovery takes the keys that the proved history names.
            return match opened.iter().any(|it| it.after < proof.revision) {
                true => Ok(proof),
                false => Err("the newest recovery bundle has not been read back yet".to_owned()),
            };
        };
        Err(format!(
            "the archive does not yet have {lacking} under the recovery key; if this lasts, check that every server runs and has its key files"
        ))
    }
}

fn record_warnings(record: &Record) -> Vec<String> {
    let stale = record.bundles.iter();
    let stale = stale.filter(|(_, entry)| entry.key_id != record.key_id());
    let mut warnings = Vec::from_iter(stale.map(|(name, _)| {
        format!("the previous recovery key still opens the bundle of {name}; if this lasts, start or remove that server")
    }));
    if !record.bundles.is_empty() && record.bundles.values().all(|it| it.ca.is_none()) {
        warnings.push("no server has the CA's key, so backups lack it; a recovery needs your own certificates for the servers".to_owned());
    }
    warnings
}
