//! Names the managers of Argo CD and Flux that would move the recovered cluster forward again. It changes nothing.
//!
//! A source may have moved since the backup's end, so equal revisions prove nothing.

use eventstore::{Key, Time};
use gitops::{Manager, Pause, Source, report};
use serde::Serialize;

use crate::Plan;

/// The time at which the cluster will start is not known. A sync window holds a manager only if it does so in each of these hours.
const WINDOW_HOURS: i64 = 7 * 24;
const HOUR_MS: i64 = 3_600_000;

/// A manager of the recovered state that syncs by itself.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ManagerNote {
    /// `RESOURCE/NAMESPACE/NAME`
    pub object: String,
    pub syncs: Syncs,
    /// The revision of each source in its last sync up to the moment.
    pub synced: Vec<String>,
    /// The same at the backup's end, if they differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<String>,
    /// All this, for people.
    pub what: String,
}

/// When a manager applies its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Syncs {
    AtOnce,
    WithNextCommit,
    BetweenWindows,
    WhenAble,
}

impl Syncs {
    fn text(self) -> &'static str {
        match self {
            Self::AtOnce => "syncs by itself",
            Self::WithNextCommit => "waits for the next commit or version, which may exist already",
            Self::BetweenWindows => "syncs by itself whenever its sync windows allow",
            Self::WhenAble => "was unable to sync, and syncs by itself when it can",
        }
    }
}

/// Those for which the backup shows a later sync come first.
pub(crate) fn list(plan: &mut Plan) {
    let objects = plan.objects.values().filter(|it| !it.is_terminating());
    let managers = objects.filter_map(|it| Manager::new(it));
    let mut notes = Vec::from_iter(managers.filter_map(|it| note(plan, &it)));

    notes.sort_by_key(|it| (it.later.is_empty(), it.syncs));
    plan.notes.managers = notes;
}

fn note(plan: &Plan, manager: &Manager) -> Option<ManagerNote> {
    if !manager.deploys_here() || !manager.has_source() {
        return None;
    }

    let recovered = |key: &Key| Some(plan.objects.get(key)?.to_value());
    let syncs = syncs(manager, &recovered, plan.end.time())?;
    let synced = manager.attempted(&recovered);
    let later = later_sources(plan, manager, &synced);

    let mut what = syncs.text().to_owned();
    if !revisions(&synced).is_empty() {
        what += &format!("; it had synced {}", revisions(&synced).join(" and "));
    }
    if !later.is_empty() {
        what += &format!(", and later synced {}", report::sources(&later));
    }
    Some(ManagerNote {
        object: manager.key.to_string(),
        syncs,
        synced: revisions(&synced),
        later: revisions(&later),
        what,
    })
}

/// None if it does not sync until somebody changes that. `end` is the time of the backup's end.
fn syncs(manager: &Manager, recovered: gitops::Lookup, end: Time) -> Option<Syncs> {
    let is_held = |hour: i64| {
        manager.pause(recovered, end.plus_ms(hour * HOUR_MS)) == Some(Pause::SyncWindow)
    };
    match manager.pause(recovered, end) {
        None => Some(Syncs::AtOnce),
        Some(Pause::NextCommit) => Some(Syncs::WithNextCommit),
        Some(Pause::LastAttemptFailed) => Some(Syncs::WhenAble),
        Some(Pause::SyncWindow) if !(1..WINDOW_HOURS).all(is_held) => Some(Syncs::BetweenWindows),
        Some(Pause::SyncWindow | Pause::Manual | Pause::Suspended) => None,
    }
}

/// Its last sync at the backup's end, with the revisions of the moment as the previous ones. Empty if no source has moved.
fn later_sources(plan: &Plan, manager: &Manager, synced: &[Source]) -> Vec<Source> {
    let Some(last) = plan.end.get(&manager.key).and_then(|it| Manager::new(it)) else {
        return Vec::new();
    };

    let mut later = last.attempted(&|key| Some(plan.end.get(key)?.to_value()));
    for source in &mut later {
        let mut alike = synced
            .iter()
            .filter(|it| it.repository == source.repository);
        let same = alike.clone().find(|it| it.path == source.path);
        source.previous = same.or(alike.next()).map(|it| it.revision.clone());
    }

    if later.iter().any(Source::has_moved) {
        return later;
    }
    Vec::new()
}

fn revisions(sources: &[Source]) -> Vec<String> {
    let known = sources.iter().filter(|it| !it.revision.is_empty());
    known.map(|it| it.revision.clone()).collect()
}
