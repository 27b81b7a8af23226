//! Whether the archive and the recovery key would bring the cluster back, for the status, the metrics and the console.
//!
//! Only the leader knows the archive, and only each server its key files, so each server adds its verdict to the exchange between peers.

use crate::SharedStatus;
use crate::recovery_key::{Keeper, NeededKey, Record, RecoveryKey, Sources};
use crate::reports::Proof;
use crate::uncollected::Uncollected;
use eventstore::{Time, View};
use protocol::{RecoveryProof, RecoveryStatus, RecoveryWarning};
use replica::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The section of the exchange with a server's own [`RecoveryStatus`].
const SECTION: &str = "recovery";
const INTERVAL: Duration = Duration::from_secs(2);

pub struct Recoverability {
    replica: Replica,
    archiving: SharedStatus,
    pub keeper: Arc<Keeper>,
    uncollected: Uncollected,
}

impl Recoverability {
    pub fn new(replica: &Replica, archiving: SharedStatus, sources: Sources) -> Arc<Self> {
        let keeper = Keeper::new(replica, sources);
        Arc::new(Self {
            replica: replica.clone(),
            archiving,
            uncollected: Uncollected::new(replica, &keeper),
            keeper,
        })
    }

    /// Publishes this server's status, and logs each lost key file once. Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut logged = Vec::new();
        loop {
            self.replica.tick(INTERVAL).await;
            let lost = self.lost_keys();
            for warning in lost.iter().filter(|it| !logged.contains(*it)) {
                tracing::warn!("{warning}");
            }
            logged = lost;

            self.uncollected.publish();
            self.replica.publish(SECTION, &self.own());
        }
    }

    /// This server's lost key files, each with its remedy.
    pub fn lost_keys(&self) -> Vec<String> {
        // An old view may name a key of the Secrets that has been rotated away since.
        let view = self.replica.has_caught_up().then(|| self.replica.view());
        self.keeper.sources.lost_keys(view.as_ref())
    }

    /// The leader's verdict, with every server's warnings.
    pub fn status(&self) -> RecoveryStatus {
        let (view, peers) = (self.replica.view(), self.peers());
        let uncollected = self.uncollected.find(&view, &peers);
        let own = self.verdict(&view, uncollected.as_ref());
        let leader = self.replica.node().term_and_leader();
        let of_leader = leader.and_then(|(_, leader)| peers.get(&leader.name));
        let of_leader = of_leader.filter(|it| it.key_id == own.key_id);
        let all = std::iter::once(&own).chain(peers.values());
        let mut status = RecoveryStatus {
            warnings: all.flat_map(|it| it.warnings.clone()).collect(),
            ..of_leader.unwrap_or(&own).clone()
        };

        // The leader's verdict may be older than this view, or of an older release. If it gives another reason, the operator has two tasks.
        let unmentioned = uncollected
            .clone()
            .filter(|it| status.reason.as_ref() != Some(&it.message));
        status.warnings.extend(unmentioned);
        require_collected(status, uncollected.as_ref())
    }

    /// The statuses of the peers that answer, by name.
    fn peers(&self) -> BTreeMap<String, RecoveryStatus> {
        BTreeMap::from_iter(self.replica.sections(SECTION))
    }

    fn own(&self) -> RecoveryStatus {
        let view = self.replica.view();
        let uncollected = self.uncollected.find(&view, &self.peers());
        self.verdict(&view, uncollected.as_ref())
    }

    fn verdict(&self, view: &View, uncollected: Option<&RecoveryWarning>) -> RecoveryStatus {
        let record = Record::of(view);
        let mut messages = self.lost_keys();
        if uncollected.is_none() {
            messages.extend(self.stray_key_warning());
        }
        if self.replica.node().status().leads() {
            let needed = NeededKey::all(view, self.replica.store());
            messages.extend(record.iter().flat_map(|it| record_warnings(it, &needed)));
            if let Some(archive) = crate::status(&self.replica, &self.archiving) {
                messages.extend(archive.warnings(&self.replica));
                if let (Some(record), Some(Ok(archived))) = (&record, &archive.archived_keys) {
                    messages.extend(previous_key_warning(record, &archived.record));
                }
            }
        }
        let warnings = messages.into_iter().map(|message| RecoveryWarning {
            server: self.replica.name().to_owned(),
            message,
        });
        let reach = self.reach(view, record.as_ref());
        let status = RecoveryStatus {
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
            uncollected_key: None,
            warnings: warnings.collect(),
        };
        require_collected(status, uncollected)
    }

    /// A key that was replaced, or that has opened a recovery, does not count against the cluster, but it opens backups.
    fn stray_key_warning(&self) -> Option<String> {
        let file = self
            .keeper
            .sources
            .ca_file
            .with_file_name(RecoveryKey::FILE);
        file.exists().then(|| {
            format!(
                "a recovery key is in {}; move it off this server",
                file.display()
            )
        })
    }

    /// The last event that can be recovered, or why there is none.
    fn reach(&self, view: &View, record: Option<&Record>) -> Result<Proof, String> {
        let archive = crate::status(&self.replica, &self.archiving).ok_or(
            "there is no continuous archive; start every server with --archive URL, or check your own backups with 'reckon backup verify'",
        )?;
        let record = record
            .ok_or("the cluster has no recovery key; run 'reckon recovery-key create FILE'")?;
        archive.check_writable()?;
        let point = archive.archived_keys.clone();
        let point = point.ok_or("no leader has checked the archive yet")??;
        let (archived, key_id) = (&point.record.bundles, record.key_id());
        let opened = Vec::from_iter(archived.values().filter(|it| it.key_id == key_id));
        if opened.is_empty() {
            return Err(
                "the archive does not yet have any server's bundle under the recovery key; if this lasts, check that every server runs"
                    .to_owned(),
            );
        }
        // A key that is newer than the archive's end is not needed yet.
        let mut needed = point.record.needed_keys(view, self.replica.store());
        needed.retain(NeededKey::is_ca);
        needed.extend(point.secrets_key.clone());
        let is_archived = |key: &NeededKey| opened.iter().any(|entry| key.is_in(entry));
        if let Some(key) = needed.iter().find(|key| !is_archived(key)) {
            return Err(format!(
                "the archive lacks {key} under the recovery key; if this lasts, {}",
                key.remedy()
            ));
        }
        let proof = archive.proof()?;
        // A recovery takes the keys that the proved history names.
        if opened.iter().any(|it| it.after < proof.revision) {
            Ok(proof)
        } else {
            Err("the newest recovery bundle has not been read back yet".to_owned())
        }
    }
}

/// A sound archive is of no use without the key. The proof stays, because it is about the archive alone.
fn require_collected(
    mut status: RecoveryStatus,
    uncollected: Option<&RecoveryWarning>,
) -> RecoveryStatus {
    status.uncollected_key = uncollected.map(|it| it.message.clone());
    if status.recoverable && uncollected.is_some() {
        status.recoverable = false;
        status.up_to = None;
        status.revision = None;
        status.reason.clone_from(&status.uncollected_key);
    }
    status
}

/// Present from the time that a bundle is sealed with a new recovery key until the archive has replaced it.
fn previous_key_warning(current: &Record, archived: &Record) -> Option<String> {
    let key_id = current.key_id();
    let mut bundles = archived.bundles.iter();
    let has_replaced_bundle = bundles
        .any(|(name, entry)| entry.key_id != key_id && current.bundles.get(name) != Some(entry));
    has_replaced_bundle.then(|| {
        "the previous recovery key still opens the archive, until the new bundles are written to it"
            .to_owned()
    })
}

fn record_warnings(record: &Record, needed: &[NeededKey]) -> Vec<String> {
    let key_id = record.key_id();
    let stale = record.servers().filter(|(_, entry)| entry.key_id != key_id);
    let mut warnings = Vec::from_iter(stale.map(|(name, _)| {
        format!("the previous recovery key still opens the bundle of {name}; if this lasts, start or remove that server")
    }));
    for key in needed.iter().filter(|key| !record.is_on_a_server(key)) {
        if let Some(kept) = record.bundles.values().find(|entry| key.is_in(entry)) {
            warnings.push(format!(
                "only the backups have {key}, under the recovery key {}; put it back on a server with 'reckon backup restore-keys'",
                kept.key_id
            ));
        }
    }
    if !record.bundles.is_empty() && !needed.iter().any(NeededKey::is_ca) {
        warnings.push("no server was given the CA's key, so backups are made without it; a recovery needs your own certificates for the servers".to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery_key::BundleEntry;

    /// A letter for each server's bundle: `n` is for the new recovery key, `o` for the old one.
    fn record(bundles: &str) -> Record {
        let mut record = Record::default();
        for (number, letter) in bundles.chars().enumerate() {
            let key_id = match letter {
                'n' => record.key_id(),
                _ => "old".to_owned(),
            };
            let entry = BundleEntry {
                key_id,
                ..BundleEntry::default()
            };
            record.bundles.insert(format!("server-{number}"), entry);
        }
        record
    }

    #[test]
    fn a_replaced_bundle_is_reported_while_the_archive_has_it() {
        for (current, archived, warns) in [
            ("nnn", "nnn", false),
            ("nnn", "nno", true),
            ("nn", "nno", true),
            // `record_warnings` names that server.
            ("nno", "nno", false),
        ] {
            let warning = previous_key_warning(&record(current), &record(archived));
            assert_eq!(warning.is_some(), warns, "{current}, {archived}");
        }
    }
}
