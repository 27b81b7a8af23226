//! What the archiver has confirmed: the last archived event, and the keys that the archive has for it.

use super::Written;
use crate::recovery_key::Record;
use apiserver::secrets::SECRETS;
use apiserver::secrets::records::{self, State};
use eventstore::{Time, View};
use replica::Replica;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    pub revision: u64,
    pub time: Time,
    /// The archive has all its bundles.
    pub record: Record,
    pub encryption: State,
}

impl RecoveryPoint {
    /// `before`: the state when the write began. An error names the key that the archive lacks.
    pub(super) fn of(replica: &Replica, before: &View, written: &Written) -> Result<Self, String> {
        let encryption = State::of(before);
        let needs_keyring = matches!(encryption, State::On(_)) && before.last_change(SECRETS) > 0;
        if needs_keyring && written.keyring.revision < records::last_change(before) {
            return Err(
                "the archive lacks the current keyring of the Secrets; see 'reckon secrets status'"
                    .to_owned(),
            );
        }
        if let Some(why) = written.missing_bundle() {
            return Err(why.to_owned());
        }
        let last = replica.store().recorded_at(written.revision).ok().flatten();
        Ok(Self {
            revision: written.revision,
            time: last.map_or(before.time(), |event| event.envelope.time),
            record: Record::of(before).unwrap_or_default(),
            encryption,
        })
    }
}
