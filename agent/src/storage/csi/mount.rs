//! Makes a pod's CSI volumes available: waits for the attachment, stages, publishes, applies `fsGroup` and expands.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_protocol::plugins::csi::Capability;
use agent_protocol::plugins::csi::node_client::NodeClient;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use types::pod::Volume;

use super::drivers::{CALL_TIMEOUT, Client};
use super::records::{Phase, Record};
use super::requests::{Requests, Source, is_read_only};
use super::server::Details;
use super::{Csi, PodContext, expand};
use crate::storage::setup_error::SetupError;
use crate::storage::volumes::{self, Prepared};
use crate::unix_grpc::{describe, is_final, within};

/// Beside a volume's mount point. Some drivers and their tools read it.
pub(super) const DATA_FILE: &str = "vol_data.json";
/// After this the pod gets an Event, and the wait begins again.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_FIRST: Duration = Duration::from_millis(50);
const POLL_LONGEST: Duration = Duration::from_secs(2);
/// Volumes of one pod that are mounted at once.
const PARALLEL_MOUNTS: usize = 16;
const DELETED: &str = "the pod is being stopped";

impl Csi {
    /// The error is the message of a FailedMount Event. `is_running`: the pod has a sandbox, so what was published for it still is.
    ///
    /// `interrupt` ends a wait, but never a call to a driver, which a later unmount could overtake.
    pub async fn set_up(
        &self,
        at: &PodContext<'_>,
        is_running: bool,
        interrupt: &CancellationToken,
    ) -> Result<(), SetupError> {
        let volumes = at.pod.spec.volumes.iter().enumerate();
        let mounts = volumes.map(|(index, volume)| async move {
            (
                index,
                self.set_up_one(at, volume, is_running, interrupt).await,
            )
        });
        // Every mount runs to its end, whether or not another fails. The error is the first volume's that has one.
        let mounts = stream::iter(Vec::from_iter(mounts)).buffer_unordered(PARALLEL_MOUNTS);
        mounts
            .collect::<BTreeMap<_, _>>()
            .await
            .into_values()
            .collect()
    }

    async fn set_up_one(
        &self,
        at: &PodContext<'_>,
        volume: &Volume,
        is_running: bool,
        interrupt: &CancellationToken,
    ) -> Result<(), SetupError> {
        let pod = at.pod;
        if volume.csi.is_none() && volume.claim_name(&pod.metadata.name).is_none() {
            return Ok(());
        }
        let known = self.records.get(&pod.metadata.uid, &volume.name);
        if volumes::is_prepared(at.dirs, &volume.name)
            && known.is_none_or(|record| is_running && record.phase == Phase::Published)
        {
            return Ok(());
        }
        let bound = volumes::bound_volume(pod, volume, at.objects);
        let bound =
            bound.map_err(|error| SetupError::from(error).context("MountVolume.SetUp failed"))?;
        let persistent = bound.as_deref().unwrap_or(&Value::Null);
        if let Some(source) = Source::of(pod, volume, persistent) {
            Box::pin(self.mount(at, volume, &source, interrupt)).await?;
        }
        Ok(())
    }

    async fn mount(
        &self,
        at: &PodContext<'_>,
        volume: &Volume,
        source: &Source,
        interrupt: &CancellationToken,
    ) -> Result<(), SetupError> {
        let failed = |step: &'static str| {
            let name = &source.spec_name;
            move |why: String| format!("MountVolume.{step} failed for volume {name:?} : {why}")
        };
        let client = self.drivers.client(&source.driver).await;
        let Client {
            mut node,
            capabilities,
        } = client.map_err(failed("SetUp"))?;
        let details = self.server.details(at.pod, &volume.name).await;
        let mut details = details.map_err(failed("SetUp"))?;
        let record = self.claim(at, volume, source, &details);
        let record = record.map_err(failed("SetUp"))?;
        if record.is_attached {
            let attached = self.wait_for_attachment(at, volume, source, details, interrupt);
            details = attached.await.map_err(|error| SetupError {
                message: failed("WaitForAttach")(error.message),
                ..error
            })?;
        }
        let locked = self.records.lock(&record).await;
        let locked = locked.filter(|_| !interrupt.is_cancelled());
        let (mut record, _lock) = locked.ok_or_else(|| DELETED.to_owned())?;
        let requests = Requests {
            pod: at.pod,
            source,
            details: &details,
            capabilities: &capabilities,
        };
        if !source.is_inline && requests.has(Capability::StageUnstageVolume) {
            let staged = self.stage(&mut node, &requests, &mut record).await;
            staged.map_err(failed("MountDevice"))?;
        }
        let published = self.publish(&mut node, &requests, &mut record).await;
        published.map_err(failed("SetUp"))?;
        let expanded = self.expand(&mut node, at, &requests, &mut record).await;
        expanded.map_err(failed("NodeExpandVolume"))?;
        let prepared = Prepared {
            path: record.target.clone(),
            is_managed: !source.is_read_only && !source.is_block,
            is_read_only: is_read_only(volume),
            is_block: source.is_block,
            // A driver need not mount anything. After a reboot the pod has no sandbox, so the volume is published again.
            is_mount: false,
        };
        let (pod, dirs, name) = (at.pod.clone(), at.dirs.clone(), volume.name.clone());
        let applies_fs_group = requests.applies_fs_group();
        let finished = tokio::task::spawn_blocking(move || {
            if applies_fs_group {
                volumes::apply_fs_group(&pod, &prepared.path)?;
            }
            volumes::record_prepared(&dirs, &name, &prepared)
        });
        let finished = finished.await.map_err(|panic| panic.to_string())?;
        finished.map_err(|error| failed("SetUp")(error.to_string()))?;
        record.phase = Phase::Published;
        if record.requires_republish {
            self.server
                .remember(at.pod, &volume.name, Arc::new(details));
        }
        Ok(self.records.put(&record)?)
    }

    /// Records the volume, which puts it into the Node's `volumesInUse`.
    fn claim(
        &self,
        at: &PodContext<'_>,
        volume: &Volume,
        source: &Source,
        details: &Details,
    ) -> Result<Record, String> {
        source.check_lifecycle_mode(&details.driver)?;
        let uid = &at.pod.metadata.uid;
        let known = self.records.get(uid, &volume.name);
        let mut record = known.unwrap_or_else(|| Record {
            pod_uid: uid.clone(),
            name: volume.name.clone(),
            spec_name: source.spec_name.clone(),
            driver: source.driver.clone(),
            handle: source.handle.clone(),
            target: source.target_path(&self.root, uid),
            size_bytes: expand::bytes(&details.claim["status"]["capacity"]),
            ..Record::default()
        });
        record.is_attached = !source.is_inline && types::csi::requires_attachment(&details.driver);
        record.requires_republish = details.driver["spec"]["requiresRepublish"] == true;
        self.records.put(&record)?;
        Ok(record)
    }

    /// Until one read shows both that the volume is attached and that the Node lists it as in use. From then on it is not detached.
    async fn wait_for_attachment(
        &self,
        at: &PodContext<'_>,
        volume: &Volume,
        source: &Source,
        mut details: Details,
        interrupt: &CancellationToken,
    ) -> Result<Details, SetupError> {
        let (deadline, mut delay) = (Instant::now() + ATTACH_TIMEOUT, POLL_FIRST);
        loop {
            let attachment = &details.attachment;
            let why = if attachment.is_null() {
                "does not exist"
            } else if !attachment["metadata"]["deletionTimestamp"].is_null() {
                "is being deleted"
            } else if attachment["status"]["attached"] != true {
                "is not attached"
            } else if !details.is_in_use {
                "is attached, but the Node does not list the volume as in use"
            } else {
                return Ok(details);
            };
            if Instant::now() >= deadline {
                if exceeds_limit(&details) {
                    self.correct_limit(&source.driver).await;
                    return Err(SetupError {
                        message: "the node cannot attach more volumes of this driver".to_owned(),
                        waits_for_server: false,
                        rejection: Some("VolumeAttachmentLimitExceeded"),
                    });
                }
                let name = &details.attachment_name;
                return Err(format!(
                    "timed out waiting for the condition: VolumeAttachment {name} {why}"
                )
                .into());
            }
            tokio::select! {
                () = sleep(delay) => delay = (delay * 3 / 2).min(POLL_LONGEST),
                () = interrupt.cancelled() => return Err(DELETED.to_owned().into()),
            }
            details = self.server.details(at.pod, &volume.name).await?;
            if !types::csi::requires_attachment(&details.driver) {
                return Err("the driver no longer attaches volumes; retrying"
                    .to_owned()
                    .into());
            }
        }
    }

    async fn stage(
        &self,
        node: &mut NodeClient<Channel>,
        requests: &Requests<'_>,
        record: &mut Record,
    ) -> Result<(), String> {
        let before = record.clone();
        let path = requests.source.staging_path(&self.root);
        record.staging = Some(path.clone());
        if self.records.is_staged(record) {
            return self.records.put(record);
        }
        let request = requests.stage(record)?;
        self.records.put(record)?;
        create_dir(&path).await?;
        if !requests.source.is_block {
            let data = json!({"driverName": record.driver, "volumeHandle": record.handle});
            write_data_file(&path, &data).await?;
        }
        if let Err(status) = node.node_stage_volume(within(request, CALL_TIMEOUT)).await {
            if is_final(&status) {
                self.records.put(&before)?;
            }
            return Err(describe(&status));
        }
        self.records.set_staged(record, true);
        Ok(())
    }

    pub(super) async fn publish(
        &self,
        node: &mut NodeClient<Channel>,
        requests: &Requests<'_>,
        record: &mut Record,
    ) -> Result<(), String> {
        let (source, details) = (requests.source, requests.details);
        let tokens = self.server.tokens(requests.pod, &details.driver).await;
        let tokens = tokens.map_err(|error| format!("failed to fetch a token: {error}"))?;
        let request = requests.publish(record, tokens)?;
        let before = record.clone();
        if record.phase == Phase::Unpublished {
            record.phase = Phase::Uncertain;
            self.records.put(record)?;
        }
        // The driver creates the target itself.
        create_dir(record.target.parent().unwrap_or(&self.root)).await?;
        if !source.is_block {
            let data = json!({
                "specVolID": record.spec_name, "volumeHandle": record.handle, "driverName": record.driver, "nodeName": self.node_name,
                "attachmentID": details.attachment_name, "volumeLifecycleMode": source.lifecycle_mode(),
            });
            write_data_file(&record.target, &data).await?;
        }
        let published = node.node_publish_volume(within(request, CALL_TIMEOUT));
        if let Err(status) = published.await {
            self.server.renew_tokens(requests.pod);
            if is_final(&status) {
                self.records.put(&before)?;
            }
            return Err(describe(&status));
        }
        Ok(())
    }
}

/// Only for a driver whose limit can be corrected (KEP-4876), because otherwise the pod's replacement would come here again.
fn exceeds_limit(details: &Details) -> bool {
    let code = &details.attachment["status"]["attachError"]["errorCode"];
    details.driver["spec"]["nodeAllocatableUpdatePeriodSeconds"].is_number()
        && *code == tonic::Code::ResourceExhausted as i32
}

async fn create_dir(dir: &Path) -> Result<(), String> {
    let mut builder = tokio::fs::DirBuilder::new();
    let created = builder.recursive(true).mode(0o750).create(dir).await;
    created.map_err(|error| format!("failed to create {}: {error}", dir.display()))
}

async fn write_data_file(mount_point: &Path, data: &Value) -> Result<(), String> {
    let file = mount_point.with_file_name(DATA_FILE);
    let written = tokio::fs::write(&file, data.to_string()).await;
    written.map_err(|error| format!("failed to write {}: {error}", file.display()))
}
