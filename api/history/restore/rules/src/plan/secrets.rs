//! Opens the Secrets that a restore compares and writes, because two ciphertexts of one value differ.

use super::Planner;
use admission::write::{SEALED, SECRETS};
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
            self.skip(&object.key, &error.message);
            return Ok(None);
        }
        if (object.key.resource == SECRETS || self.inputs.is_mirror)
            && value["metadata"]["annotations"]
                .get(STUB_ANNOTATION)
                .is_some()
        {
            self.skip(
                &object.key,
                &format!("the mirror did not record this {}'s values", kind.kind),
            );
            return Ok(None);
        }
        Ok(Some(value))
    }

    /// A stored object for a diff. A Secret that cannot be decrypted has no data.
    pub(super) fn shown(&self, object: &Object) -> Value {
        let (mut value, sealer) = (object.to_value(), self.inputs.env.sealer.as_ref());
        if let Some(sealer) = sealer.filter(|_| object.key.resource == SECRETS)
            && sealer.open(&object.key, &mut value).is_err()
            && let Some(fields) = value.as_object_mut()
        {
            fields.shift_remove(SEALED);
        }
        value
    }
}
