//! Opens the Secrets that a restore compares and writes, because two ciphertexts of one value differ.

use super::Planner;
use crate::reason::Reason;
use admission::write::SECRETS;
use eventstore::Object;
use kinds::kind::Kind;
use serde_json::Value;
use types::error::StatusError;
use types::write::STUB_ANNOTATION;

impl Planner<'_> {
    /// A stored object in `kind`'s version and in plaintext. None: its values are unavailable, and it is skipped.
    pub(super) fn open_or_skip(
        &mut self,
        kind: &Kind,
        object: &Object,
    ) -> Result<Option<Value>, StatusError> {
        let mut value = kind.from_storage(object.to_value())?;
        if let Some(sealer) = &self.inputs.env.sealer
            && let Err(error) = sealer.open(&object.key, &mut value)
        {
            self.note(&object.key, Reason::Refused(error.message));
            return Ok(None);
        }
        if (object.key.resource == SECRETS || self.inputs.is_mirror)
            && value["metadata"]["annotations"]
                .get(STUB_ANNOTATION)
                .is_some()
        {
            let kind = kind.kind.to_string();
            self.note(&object.key, Reason::NotRecordedByMirror { kind });
            return Ok(None);
        }
        Ok(Some(value))
    }
}
