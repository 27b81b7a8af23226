//! Grows a published volume after its driver's resizer has enlarged the PersistentVolume, and reports each step for the claim's status.

use agent_protocol::plugins::csi::node_client::NodeClient;
use agent_protocol::plugins::csi::{Capability, CapacityRange, NodeExpandVolumeRequest};
use serde_json::Value;
use tonic::Code;
use tonic::transport::Channel;
use types::json::{items, text};
use types::pod::Volume;
use types::quantity::Quantity;

use super::drivers::CALL_TIMEOUT;
use super::records::{Phase, Record};
use super::requests::{Requests, is_read_only, path_text};
use super::server::pod_volume;
use super::{Csi, PodContext};
use crate::proto::storage_request::Kind;
use crate::proto::{Expansion, ExpansionStep};
use crate::unix_grpc::{describe, is_final, within};

const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";

#[derive(Debug, PartialEq, Eq)]
enum Need {
    /// The resizer has handed the claim over to the node.
    Pending,
    /// The volume is larger than its claim, and its resizer predates `allocatedResourceStatuses`.
    Implied,
    /// Another node has finished the claim of this shared volume.
    OnlyHere,
}

/// The storage of a resource list.
pub(super) fn bytes(list: &Value) -> i64 {
    Quantity::from_json(&list["storage"]).map_or(0, |quantity| quantity.value())
}

fn need(claim: &Value, volume: &Value, known_bytes: i64) -> Option<Need> {
    let (status, size) = (&claim["status"], bytes(&volume["spec"]["capacity"]));
    let mut modes = items(&claim["spec"]["accessModes"]).iter();
    match text(&status["allocatedResourceStatuses"]["storage"]) {
        "NodeResizePending" | "NodeResizeInProgress" => Some(Need::Pending),
        "" if known_bytes >= size => None,
        "" if bytes(&status["capacity"]) < size => status["allocatedResources"]
            .is_null()
            .then_some(Need::Implied),
        "" if claim["metadata"]["annotations"][NOT_REQUIRED].is_null() => modes
            .any(|mode| mode == "ReadWriteMany")
            .then_some(Need::OnlyHere),
        _ => None,
    }
}

/// Whether the claim now requests another size than the resizer began with.
fn is_superseded(claim: &Value) -> bool {
    let allocated = bytes(&claim["status"]["allocatedResources"]);
    allocated > 0 && allocated != bytes(&claim["spec"]["resources"]["requests"])
}

/// By the objects that the session has delivered, so that an unchanged volume costs no call.
pub(super) fn may_be_due(at: &PodContext<'_>, volume: &Volume, record: &Record) -> bool {
    let metadata = &at.pod.metadata;
    let name = volume
        .claim_name(&metadata.name)
        .filter(|_| !is_read_only(volume));
    let claim = name.and_then(|name| at.objects.claim(&metadata.namespace, &name).ok());
    let persistent = at.objects.persistent_volume(&record.spec_name).ok();
    let objects = claim.zip(persistent);
    objects.is_some_and(|(claim, volume)| need(&claim, &volume, record.size_bytes).is_some())
}

impl Csi {
    /// The caller holds the volume's lock.
    pub(super) async fn expand(
        &self,
        node: &mut NodeClient<Channel>,
        at: &PodContext<'_>,
        requests: &Requests<'_>,
        record: &mut Record,
    ) -> Result<(), String> {
        let details = requests.details;
        let need = need(&details.claim, &details.volume, record.size_bytes);
        let Some(need) = need.filter(|_| !requests.source.is_read_only) else {
            return Ok(());
        };
        let (capacity, name) = (&details.volume["spec"]["capacity"], record.name.clone());
        let report = |step: ExpansionStep, message: &str| {
            let expansion = (need != Need::OnlyHere).then(|| Expansion {
                volume: Some(pod_volume(at.pod, &name)),
                step: step.into(),
                size: text(&capacity["storage"]).to_owned(),
                message: message.to_owned(),
            });
            self.report_expansion(expansion)
        };
        if !requests.has(Capability::ExpandVolume) {
            if need == Need::Pending {
                let driver = &record.driver;
                let why = format!("NodeExpand is not supported by the CSI driver {driver}");
                report(ExpansionStep::Infeasible, &why).await?;
                return Err(why);
            }
            record.size_bytes = bytes(capacity);
            return self.records.put(record);
        }
        let request = NodeExpandVolumeRequest {
            volume_id: record.handle.clone(),
            volume_path: path_text(Some(&record.target)),
            capacity_range: Some(CapacityRange {
                required_bytes: bytes(capacity),
            }),
            staging_target_path: path_text(record.staging.as_ref()),
            volume_capability: Some(requests.capability()),
            secrets: details.secret("nodeExpandSecretRef")?,
        };
        report(ExpansionStep::Started, "").await?;
        if let Err(status) = node.node_expand_volume(within(request, CALL_TIMEOUT)).await {
            let why = describe(&status);
            let step = match status.code() {
                Code::InvalidArgument | Code::OutOfRange | Code::NotFound => {
                    ExpansionStep::Infeasible
                }
                // The resizer takes up the new request only once the node has given up on the old one.
                code if code != Code::FailedPrecondition && is_superseded(&details.claim) => {
                    ExpansionStep::Infeasible
                }
                _ => ExpansionStep::Failed,
            };
            if is_final(&status) {
                report(step, &why).await?;
            }
            // The driver cannot expand a volume that is in use. That must not keep a new pod from starting.
            let is_starting = record.phase != Phase::Published;
            return if status.code() == Code::FailedPrecondition && is_starting {
                Ok(())
            } else {
                Err(why)
            };
        }
        let message = format!(
            "MountVolume.NodeExpandVolume succeeded for volume {:?} {}",
            record.spec_name, self.node_name
        );
        report(ExpansionStep::Finished, &message).await?;
        (at.event)("Normal", "FileSystemResizeSuccessful", message);
        record.size_bytes = bytes(capacity);
        self.records.put(record)
    }

    async fn report_expansion(&self, expansion: Option<Expansion>) -> Result<(), String> {
        let Some(expansion) = expansion else {
            return Ok(());
        };
        let reported = self.server.call(Kind::Expansion(expansion)).await;
        let failed = |error| format!("failed to update the claim's status: {error}");
        reported.map(drop).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_node_expands_when_the_resizer_is_done() {
        let volume = json!({"spec": {"capacity": {"storage": "2"}}});
        let (once, many) = ("ReadWriteOnce", "ReadWriteMany");
        for (state, is_allocated, size, mode, known, expected) in [
            ("NodeResizePending", true, "1", once, 1, Some(Need::Pending)),
            (
                "NodeResizeInProgress",
                true,
                "1",
                once,
                1,
                Some(Need::Pending),
            ),
            ("ControllerResizeInProgress", true, "1", once, 1, None),
            ("NodeResizeInfeasible", true, "1", once, 1, None),
            ("", true, "1", once, 1, None),
            ("", false, "1", once, 1, Some(Need::Implied)),
            ("", true, "2", once, 1, None),
            ("", true, "2", many, 1, Some(Need::OnlyHere)),
            ("", true, "2", many, 2, None),
        ] {
            let status = json!({
                "capacity": {"storage": size}, "allocatedResourceStatuses": {"storage": state},
                "allocatedResources": is_allocated.then(|| json!({"storage": "2"})),
            });
            let claim = json!({"spec": {"accessModes": [mode]}, "status": status});
            assert_eq!(need(&claim, &volume, known), expected, "{claim} {known}");
        }
    }
}
