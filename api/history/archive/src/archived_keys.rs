//! What the archiver has confirmed: the keys that the archive has for its last event.

use super::Written;
use crate::recovery_key::{NeededKey, Record};
use apiserver::secrets::SECRETS;
use apiserver::secrets::records::{self, State};
use eventstore::View;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedKeys {
    /// The archive has all its bundles.
    pub record: Record,
    /// The one that was in use at that event.
    pub secrets_key: Option<NeededKey>,
}

impl ArchivedKeys {
    /// `before`: the state when the write began. An error names the key that the archive lacks.
    pub(super) fn of(before: &View, written: &Written) -> Result<Self, String> {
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
        Ok(Self {
            record: Record::of(before).unwrap_or_default(),
            secrets_key: NeededKey::of_secrets(before),
        })
    }
}
