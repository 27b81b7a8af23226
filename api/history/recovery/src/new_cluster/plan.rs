//! Runs the rules of a recovery on a store, and makes the Secrets of the moment fit the shreds and the encryption state of its end.

use super::{RestoreOptions, SettingsFrom, cluster_settings};
use crate::new_cluster::failed;
use apiserver::secrets::{SEALED, SECRETS};
use archive::ArchiveError;
use archive::secret_keys::{SecretKeys, names};
use audit::stored_history;
use eventstore::Change;
use eventstore::{Object, View};
use eventstore_disk::Store;
pub use recovery_rules::{Note, Notes, Step, never_goes_back, timers};
use recovery_rules::{PastObjects, Plan, Pods, Secrets};
use std::sync::Arc;
use types::error::StatusError;

pub(super) fn from_backup(
    store: &Store,
    at: u64,
    then: PastObjects,
    latest: &View,
    asked: &RestoreOptions,
) -> Result<(Vec<Step>, Notes), ArchiveError> {
    let fit = |plan: &mut Plan, end: &View| make_readable(plan, end, &asked.secrets);
    let keys = asked.secrets.secrets(latest);
    let open = |secret: &Arc<Object>| Some(keys.open(secret).ok()?.to_value());
    let pods = match (asked.keep_workloads, asked.keep_running) {
        (false, _) => Pods::None,
        (true, false) => Pods::OfMoment,
        (true, true) => Pods::Running,
    };
    recovery_rules::from_backup(
        &stored_history::unrestricted(store),
        at,
        then,
        latest,
        pods,
        Secrets {
            open: &open,
            fit: &fit,
        },
    )
    .map_err(|error| failed(error.message))
}

pub(super) fn from_own_past(
    store: &Store,
    at: u64,
    keys: &SecretKeys,
) -> Result<(Vec<Step>, Notes), ArchiveError> {
    let fit = |plan: &mut Plan, end: &View| make_readable(plan, end, keys);
    let secrets = keys.secrets(&store.view());
    let open = |secret: &Arc<Object>| Some(secrets.open(secret).ok()?.to_value());

    // The surviving server's flags go on too, and an undo can take the settings back afterwards.
    let (mut then, from) = (super::past::as_of(store, at)?, Some(SettingsFrom::End));
    let changed = cluster_settings::choose(&mut then, &store.view(), from, &Default::default())?;

    let (steps, mut notes) = recovery_rules::from_own_past(
        &stored_history::unrestricted(store),
        at,
        then,
        Secrets {
            open: &open,
            fit: &fit,
        },
    )
    .map_err(|error| failed(error.message))?;
    notes
        .not_rolled_back
        .extend((!changed.is_empty()).then(|| Note {
            object: settings::Stored::key().to_string(),
            what: "the cluster's settings stay; 'reckon undo' takes a change of them back",
        }));
    Ok((steps, notes))
}

pub(crate) fn from_disk(end: &View) -> Result<(Vec<Change>, Notes), ArchiveError> {
    recovery_rules::from_disk(end).map_err(|error| failed(error.message))
}

/// Takes the last version of each Secret whose past one cannot be decrypted, or else drops it.
fn make_readable(plan: &mut Plan, end: &View, keys: &SecretKeys) -> Result<(), StatusError> {
    let (secrets, mut newer, mut missing) = (keys.secrets(end), Vec::new(), Vec::new());
    for key in keys
        .unreadable(&secrets, plan.list(SECRETS).iter())
        .map_err(|error| StatusError::bad_request(error.to_string()))?
    {
        let last = end.get(&key).filter(|last| !last.is_terminating());
        match last.filter(|last| secrets.open(last).is_ok()) {
            Some(last) => {
                plan.put(last);
                newer.push(key);
            }
            None => {
                plan.objects.remove(&key);
                missing.push(key);
            }
        }
    }
    (plan.notes.newer_secrets, plan.notes.missing_secrets) = (names(&newer), names(&missing));
    // The moment may precede `reckon secrets enable`. There is no slot if encryption is off or the keys are lost.
    for secret in plan.changed(SECRETS) {
        let (key, mut value) = (&secret.key, secret.to_value());
        if let (None, Ok(Some(slot))) = (value.get(SEALED), secrets.slot(end, key)) {
            secrets.seal_in(slot, key, &mut value)?;
            plan.edit(key, |secret| *secret = value)?;
        }
    }
    Ok(())
}
