//! Finds out whether the recovery key is still to be collected, which makes the cluster not recoverable.
//!
//! The record decides. Where it names no custody, as below level 11, the servers tell each other whether they have the file.

use crate::recovery_key::{Custody, Keeper, Record};
use eventstore::{VERSION_KEY_CUSTODY, View};
use protocol::{RecoveryStatus, RecoveryWarning};
use replica::Replica;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The section of the exchange with a server's [`Report`].
const SECTION: &str = "recovery-key-file";
/// Releases before 0.7 have no such section, and report the file only with a warning that begins like this.
const OLDER_WARNING: &str = "the recovery key is still in ";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    key_id: String,
    /// The path of that key's file, if the server has it.
    file: Option<String>,
}

pub(crate) struct Uncollected {
    replica: Replica,
    keeper: Arc<Keeper>,
    /// Each peer's last report, by name.
    reports: Mutex<BTreeMap<String, Report>>,
}

impl Uncollected {
    pub fn new(replica: &Replica, keeper: &Arc<Keeper>) -> Self {
        Self {
            replica: replica.clone(),
            keeper: keeper.clone(),
            reports: Mutex::default(),
        }
    }

    /// Tells the peers whether this server has the file.
    pub fn publish(&self) {
        if let Some(record) = Record::of(&self.replica.view()) {
            let report = Report {
                key_id: record.key_id(),
                file: self.keeper.claim(&record).map(|holder| holder.file),
            };
            self.replica.publish(SECTION, &report);
        }
    }

    /// The server that has or had the file, with the remedy. None: the key counts as collected. `peers`: their statuses, by name.
    pub fn find(
        &self,
        view: &View,
        peers: &BTreeMap<String, RecoveryStatus>,
    ) -> Option<RecoveryWarning> {
        let record = Record::of(view)?;
        match &record.custody {
            Some(Custody::Opened) => None,
            Some(Custody::OnServer(holder)) if self.keeper.has_member(holder.id) => {
                Some(on_server(&holder.server, &holder.file))
            }
            Some(Custody::OnServer(holder)) => Some(missing(&holder.server)),
            Some(Custody::Missing { server }) => Some(missing(server)),
            None => {
                let own = self.keeper.claim(&record);
                let own = own.map(|holder| on_server(&holder.server, &holder.file));
                own.or_else(|| self.on_a_peer(view, &record.key_id(), peers))
            }
        }
    }

    fn on_a_peer(
        &self,
        view: &View,
        key_id: &str,
        peers: &BTreeMap<String, RecoveryStatus>,
    ) -> Option<RecoveryWarning> {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        // Without the record, only its last report tells that a member which is down has the file.
        reports.retain(|name, _| view.level < VERSION_KEY_CUSTODY && self.keeper.is_member(name));
        let older = peers.iter().map(|(name, it)| (name.clone(), of_older(it)));
        reports.extend(older);
        reports.extend(self.replica.sections::<Report>(SECTION));

        let mut current = reports.iter().filter(|(_, it)| it.key_id == key_id);
        current.find_map(|(name, report)| Some(on_server(name, report.file.as_ref()?)))
    }
}

fn of_older(status: &RecoveryStatus) -> Report {
    let mut warnings = status.warnings.iter();
    let has_file = warnings.any(|it| it.message.starts_with(OLDER_WARNING));
    Report {
        key_id: status.key_id.clone().unwrap_or_default(),
        file: has_file.then(|| "pki/recovery.key".to_owned()),
    }
}

fn on_server(server: &str, file: &str) -> RecoveryWarning {
    RecoveryWarning {
        server: server.to_owned(),
        message: format!(
            "the recovery key is still in {file} on {server}, and would be lost with that disk; move it to a safe place apart from the \
             servers and the backups, or run 'reckon recovery-key replace FILE' if that server is lost"
        ),
    }
}

fn missing(server: &str) -> RecoveryWarning {
    RecoveryWarning {
        server: server.to_owned(),
        message: format!(
            "the recovery key may have been lost with the files of {server}, because it was never seen to be moved; if you have it, run \
             'reckon backup verify --live --backup URL --recovery-key-file FILE', and otherwise 'reckon recovery-key replace FILE'"
        ),
    }
}
