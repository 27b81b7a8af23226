//! What a restore does differently for a CustomResourceDefinition.

use crate::restore::{RestoreHooks, RestoreOrder};
use serde_json::{Value, json};
use types::json::items;

#[derive(Debug)]
pub(super) struct Restore;

impl RestoreHooks for Restore {
    fn order(&self) -> RestoreOrder {
        RestoreOrder::First
    }

    /// A version that objects may be stored in cannot be removed, so it stays without being served.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        let stored = items(&current["status"]["storedVersions"]);
        let Some(Value::Array(versions)) = restored.pointer_mut("/spec/versions") else {
            return;
        };
        for version in items(&current["spec"]["versions"]) {
            let name = &version["name"];
            if stored.contains(name) && versions.iter().all(|own| own["name"] != *name) {
                let mut version = version.clone();
                (version["served"], version["storage"]) = (json!(false), json!(false));
                versions.push(version);
            }
        }
    }

    fn is_permanent(&self, name: &str) -> bool {
        types::definition::resource_of(name) == types::scheduler_config::RESOURCE
    }

    /// Deleting it would delete all of its objects.
    fn may_be_replaced(&self) -> bool {
        false
    }
}
