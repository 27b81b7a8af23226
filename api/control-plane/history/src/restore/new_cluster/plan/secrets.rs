//! Makes the Secrets of the moment fit the shreds and the encryption state of the backup's end.

use super::Plan;
use crate::archive::ArchiveError;
use crate::restore::new_cluster::failed;
use crate::secret_keys::{SecretKeys, names};
use apiserver::secrets::{SEALED, SECRETS};
use eventstore::View;

/// Takes the last version of each Secret whose past one cannot be decrypted, or else drops it.
pub(super) fn make_readable(
    plan: &mut Plan,
    end: &View,
    keys: &SecretKeys,
) -> Result<(), ArchiveError> {
    let (secrets, mut newer, mut missing) = (keys.secrets(end), Vec::new(), Vec::new());
    for key in keys
        .unreadable(&secrets, plan.list(SECRETS).iter())
        .map_err(failed)?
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
            let sealed = secrets.seal_in(slot, key, &mut value);
            sealed.map_err(|error| failed(&error.message))?;
            plan.edit(key, |secret| *secret = value)?;
        }
    }
    Ok(())
}
