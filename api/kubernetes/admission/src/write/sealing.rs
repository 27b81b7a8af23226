//! Where the write path meets encrypted Secrets: the first stage opens them, and the commit seals them. All that lies between sees plaintext.

use super::Environment;
use super::pending::{Pending, Step};
use crate::{Origin, Overlay};
use eventstore::{Body, Expectation, Key, View};
use kinds::kind::Checked;
use serde_json::Value;
use types::error::StatusError;

pub const SECRETS: &str = "secrets";
/// The top-level field of a stored Secret that holds its data and annotations. The schema has no such field.
pub const SEALED: &str = "sealed";

/// Encrypts and decrypts Secrets, without I/O.
pub trait Sealer: Send + Sync {
    /// Turns a Secret's stored form into plaintext. One that is not sealed stays as it is, and so does one that cannot be opened.
    fn open(&self, key: &Key, secret: &mut Value) -> Checked<()>;

    /// Turns plaintext into the form that the cluster stores as of `view`, and returns what must still hold when that is applied.
    fn seal(&self, view: &View, key: &Key, secret: &mut Value) -> Checked<Vec<Expectation>>;
}

impl Pending {
    fn sealer<'a>(&self, env: &'a Environment) -> Option<&'a dyn Sealer> {
        env.sealer
            .as_deref()
            .filter(|_| self.key.resource == SECRETS)
    }

    /// A Secret that cannot be opened can still be deleted, and controllers can still edit its metadata. It then keeps its sealed part.
    pub(super) fn open(&mut self, env: &Environment) -> Checked<()> {
        let Some(sealer) = self.sealer(env) else {
            return Ok(());
        };
        let is_deletion = matches!(self.step, Step::Delete(_));
        if env.origin == Origin::Client && !is_deletion {
            remove_sealed(&mut self.object);
        }
        if let Some(stored) = &mut self.stored
            && let Err(error) = sealer.open(&self.key, &mut stored.value)
        {
            return if self.object[SEALED] == stored.value[SEALED] {
                Ok(())
            } else {
                Err(error)
            };
        }
        sealer.open(&self.key, &mut self.object)
    }

    /// The body to store. None: the object is not a Secret.
    pub(super) fn sealed_body(
        &mut self,
        env: &Environment,
        cluster: &Overlay,
    ) -> Checked<Option<Body>> {
        let Some(sealer) = self.sealer(env) else {
            return Ok(None);
        };
        let mut secret = self.object.clone();
        let stored = self.stored.as_ref();
        match stored.and_then(|stored| stored.value.get(SEALED)) {
            Some(_) if secret.get("data").is_some() => {
                let why = "the data of a Secret that cannot be decrypted cannot be changed";
                return Err(StatusError::internal(why));
            }
            Some(unopened) => secret[SEALED] = unopened.clone(),
            None => {
                // A mutating webhook may have added the field.
                remove_sealed(&mut secret);
                let expectations = sealer.seal(cluster.base(), &self.key, &mut secret)?;
                self.effects.expectations.extend(expectations);
            }
        }
        let body = Body::cut(&secret).map_err(|error| StatusError::internal(&error.to_string()))?;
        Ok(Some(body))
    }
}

fn remove_sealed(secret: &mut Value) {
    if let Some(fields) = secret.as_object_mut() {
        fields.shift_remove(SEALED);
    }
}
