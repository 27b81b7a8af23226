//! Conversion of custom resources, which are pruned and defaulted as they are read, and may need a webhook.

use super::conversion::Conversion;
use super::handle::{Access, Kind};
use super::webhook::{ConversionWebhook, Conversions};
use schema::{decode, defaults};
use serde_json::{Value, json};
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_map, entries, text};

impl Kind {
    pub fn webhook(&self) -> Option<&ConversionWebhook> {
        match &self.conversion {
            Conversion::Webhook(webhook) => Some(webhook),
            Conversion::None | Conversion::Function(_) => None,
        }
    }

    pub fn calls_webhook(&self) -> bool {
        self.webhook().is_some() && !matches!(self.access(), Access::Pinned)
    }

    /// The same kind for one request, which answers its webhook conversions.
    #[must_use]
    pub fn with_conversions(&self, conversions: Arc<Conversions>) -> Self {
        self.with_access(Access::Request(conversions))
    }

    pub fn conversions(&self) -> Option<&Conversions> {
        match self.access() {
            Access::Request(conversions) => Some(conversions),
            Access::Catalog | Access::Pinned => None,
        }
    }

    /// A kind that stores its objects in the version `api_version`, if it has that, and calls no webhook: an object of another version is only
    /// relabelled and pruned. Controllers and restores write through it, because the webhook's own pod may be gone.
    pub fn pinned_to(&self, api_version: &str) -> Self {
        let kind = self
            .in_api_version(api_version)
            .unwrap_or_else(|| self.storage());
        kind.with_access(Access::Pinned)
    }

    /// Whether writing this custom resource changes the version that it is stored in. Tools migrate by updates that change nothing else.
    pub fn migrates(&self, stored: &eventstore::Object) -> bool {
        self.definition.is_some()
            && !matches!(self.access(), Access::Pinned)
            && stored.to_value()["apiVersion"] != self.storage().api_version()
    }

    /// Applies today's schema of a stored object's own version: prunes and defaults. False if nothing changed.
    pub fn normalize_stored(&self, object: &mut Value) -> bool {
        let stored = self.in_api_version(text(&object["apiVersion"]));
        stored.is_some_and(|stored| stored.schema().normalize_stored(object))
    }

    /// A stored custom resource in this version. A restore brings objects of any past schema, so each is pruned and defaulted.
    pub(super) fn read_custom(&self, mut object: Value) -> Result<Value, StatusError> {
        let source = text(&object["apiVersion"]).to_owned();
        if let Some(stored) = self.in_api_version(&source) {
            let metadata = object["metadata"].clone();
            decode::canonicalise(stored.schema(), &mut object);
            defaults::default(stored.schema(), &mut object);
            object["metadata"] = metadata;
        }
        if self.has_api_version(&source) {
            Ok(object)
        } else {
            self.convert_custom(&source, object)
        }
    }

    /// Converts a custom resource from the apiVersion `source` to this version.
    pub(super) fn convert_custom(
        &self,
        source: &str,
        mut object: Value,
    ) -> Result<Value, StatusError> {
        self.set_type(&mut object, source);
        let metadata = object["metadata"].clone();
        // Field ownership compares a new object with an empty one, which no webhook expects.
        let is_type = |field: &str| matches!(field, "apiVersion" | "kind" | "metadata");
        let is_empty = text(&metadata["name"]).is_empty()
            && text(&metadata["generateName"]).is_empty()
            && entries(&object).all(|(field, _)| is_type(field));
        match (self.webhook().filter(|_| !is_empty), self.access()) {
            (None, _) | (_, Access::Pinned) => {}
            (Some(_), Access::Request(conversions)) => {
                object = conversions.look_up(&object, self)?
            }
            (Some(_), Access::Catalog) => return Err(Conversions::unanswered()),
        }
        self.set_type(&mut object, &self.api_version());
        self.finish_conversion(metadata, object).map_err(|cause| {
            StatusError::internal(&format!("failed to convert to {self:?}: {cause}"))
        })
    }

    fn set_type(&self, object: &mut Value, api_version: &str) {
        let fields = ensure_map(object);
        fields.insert("apiVersion".into(), json!(api_version));
        fields.insert("kind".into(), json!(self.kind));
    }
}
