//! Until `reckon upgrade finish`, refuses what a server of the previous release would get wrong after a rollback.
//!
//! That is the values in `kinds::resources::level_gate`, and a volume's period in months: release 0.6 would delete the volume after
//! a day. It also warns of what the rules for clients will refuse afterwards.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::VERSION_KUBERNETES_1_38;
use kinds::kind::Checked;
use kinds::resources::level_gate::{self, NewerValue};
use kinds::resources::{client_rules, strategy};
use serde_json::Value;
use types::local_volume::{KEEP_ANNOTATION, KEEP_PARAMETER, PROVISIONER};

/// From this format level on, every server reads the unit `mo`.
const VERSION_MONTHS: u32 = 11;
const VOLUMES: &str = "persistentvolumes";
const CLASSES: &str = "storage.k8s.io/storageclasses";

pub(super) struct UnfinishedUpgrade;

impl Plugin for UnfinishedUpgrade {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        let level = cluster.base().level;
        if level < VERSION_MONTHS {
            refuse_months(request, object)?;
        }
        // A controller only copies such a value from an object that is stored already.
        if level >= VERSION_KUBERNETES_1_38 || request.origin == Origin::Controller {
            return Ok(());
        }

        let (kind, old) = (request.kind, request.old);
        if let Some(NewerValue { path, what }) = level_gate::first_added(kind, old, object) {
            return Err(request.forbidden(&format!(
                "{path}: {what} needs the upgrade to 0.7 to be finished; run 'reckon upgrade finish'"
            )));
        }

        if request.origin == Origin::Client {
            for error in strategy::added_errors(client_rules::added, kind, old, object) {
                let warning = format!("{error}; this is refused after 'reckon upgrade finish'");
                effects.warnings.push(warning);
            }
        }
        Ok(())
    }
}

fn refuse_months(request: &Attributes, object: &Value) -> Checked<()> {
    let has_period = [VOLUMES, CLASSES].contains(&&*request.key.resource);
    let new = period(object).filter(|new| request.old.and_then(period) != Some(*new));
    if !has_period || !new.is_some_and(|new| new.contains("mo")) {
        return Ok(());
    }
    Err(request.forbidden(
        "a period in months needs the upgrade to 0.7 to be finished; write it in days, as in 186d, or run 'reckon upgrade finish'",
    ))
}

fn period(object: &Value) -> Option<&str> {
    if object["provisioner"] == PROVISIONER {
        return object["parameters"][KEEP_PARAMETER].as_str();
    }
    object["metadata"]["annotations"][KEEP_ANNOTATION].as_str()
}
