//! Reports disk corruption, and remembers it across restarts.
//!
//! Nothing is repaired in place, because a disk that lost one record may have lost others. A server that cannot start or apply exits. One
//! that finds corruption in its history fails that read and goes on, because every other record has its own checksum. It then gives up
//! leadership and replaces its whole state (`rebuild/`).

use crate::Replica;
use raft::how_to_rebuild;
use seams::{Directory, DiskError};
use serde::{Deserialize, Serialize};

/// The file that holds the [`Marker`]. It is empty or absent on a healthy server.
const MARKER_FILE: &str = "damaged";

pub(crate) const RECOVER_FROM_BACKUP: &str =
    "restore a backup into a new cluster: 'reckon recover --backup URL --data-dir DIR'";

/// The advice for the server `name`, when corruption keeps it from running.
pub fn recovery_advice(name: &str) -> String {
    format!(
        "Damaged data is not served. To rebuild {name} from the other servers, {}. If it is the only server, {RECOVER_FROM_BACKUP}",
        how_to_rebuild(name)
    )
}

/// The corruption found in one component: log, state or snapshot.
pub struct DamageCount {
    pub component: &'static str,
    pub count: u64,
    pub first: Option<String>,
}

/// The record that a database is damaged. It stays until that database and its snapshot are gone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    pub database: String,
    pub damage: String,
}

impl Marker {
    /// An unreadable marker counts as absent, because the scrub finds the damage again.
    pub fn read(directory: &dyn Directory) -> Option<Self> {
        serde_json::from_slice(&directory.read_file(MARKER_FILE).ok()??).ok()
    }

    fn write(&self, directory: &dyn Directory) -> Result<(), DiskError> {
        let json = serde_json::to_vec(self).expect("two strings can be serialized");
        directory.write_file(MARKER_FILE, &json)
    }

    pub fn clear(directory: &dyn Directory) -> Result<(), DiskError> {
        directory.write_file(MARKER_FILE, b"")
    }
}

impl Replica {
    /// The corruption found on this server's disk. That of the state and the snapshot is forgotten when the state is replaced.
    pub fn damages(&self) -> [DamageCount; 3] {
        let found = |component, damages: &seams::DamageTracker| DamageCount {
            component,
            count: damages.count(),
            first: damages.first(),
        };
        let (log, snapshot) = self.node().damages();
        [
            found("log", log),
            found("state", &self.store().damages()),
            found("snapshot", snapshot),
        ]
    }

    /// The first corruption found in the state or its snapshot, which a rebuild replaces.
    pub fn damage(&self) -> Option<String> {
        let in_snapshot = || self.node().damages().1.first();
        self.store().damages().first().or_else(in_snapshot)
    }

    /// Records the damage, if there is any, so that a restart does not forget it. Returns the marker if it was written.
    pub(crate) fn mark_damage(&self) -> Option<Marker> {
        let marker = Marker {
            database: self.store().database().to_string(),
            damage: self.damage()?,
        };
        let written = seams::blocking(|| marker.write(&*self.seams().directory));
        let written =
            written.inspect_err(|error| tracing::warn!(%error, "failed to record the damage"));
        written.ok().map(|()| marker)
    }

    /// A warning with one sentence for each corrupt component, followed by the state of the rebuild or by what to do.
    pub fn damage_warning(&self) -> Option<String> {
        let name = self.name();
        let found = self.damages().into_iter().filter_map(|found| found.first);
        let found = Vec::from_iter(found.map(|it| format!("the disk of {name} is damaged: {it}")));
        if found.is_empty() {
            return None;
        }
        let next = match self.node().damages().0.first() {
            Some(_) => recovery_advice(name),
            None => {
                let phase = self.rebuild_status().phase;
                format!("Damaged data is not served. {name} {phase}")
            }
        };
        Some(format!("{}. {next}", found.join(". ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_covers_rebuild_and_restore() {
        let text = recovery_advice("server-2");
        for part in [
            "not served",
            "reckon member remove server-2",
            "reckon token create server",
            "empty directory",
            "reckon recover --backup URL --data-dir DIR",
        ] {
            assert!(text.contains(part), "{part:?} is not in {text:?}");
        }
    }
}
