//! Until `reckon upgrade finish`, refuses what a server of the previous release would get wrong after a rollback.
//!
//! That is a volume's period in months: release 0.6 would delete the volume after a day.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use serde_json::Value;
use types::local_volume::{KEEP_ANNOTATION, KEEP_PARAMETER, PROVISIONER};

/// From this format level on, every server reads the unit `mo`.
const VERSION_MONTHS: u32 = 11;
const VOLUMES: &str = "persistentvolumes";
const CLASSES: &str = "storage.k8s.io/storageclasses";

pub(super) struct UnfinishedUpgrade;

impl Plugin for UnfinishedUpgrade {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete && [VOLUMES, CLASSES].contains(&&*request.key.resource)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let new = period(object).filter(|new| request.old.and_then(period) != Some(*new));
        if cluster.base().level >= VERSION_MONTHS || !new.is_some_and(|new| new.contains("mo")) {
            return Ok(());
        }
        Err(request.forbidden(
            "a period in months needs the upgrade to 0.7 to be finished; write it in days, as in 186d, or run 'reckon upgrade finish'",
        ))
    }
}

fn period(object: &Value) -> Option<&str> {
    if object["provisioner"] == PROVISIONER {
        return object["parameters"][KEEP_PARAMETER].as_str();
    }
    object["metadata"]["annotations"][KEEP_ANNOTATION].as_str()
}
