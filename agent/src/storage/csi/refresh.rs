//! The calls for a volume that is already published: online expansion, and republishing for a driver with `requiresRepublish`.

use types::pod::Volume;

use super::records::{Phase, Record};
use super::requests::{Requests, Source};
use super::{Csi, PodContext, expand};

impl Csi {
    /// For a running pod: expands its volumes that have grown and, with `republish`, publishes again those whose driver asks for that.
    /// Failures are recorded as Events. Returns whether there was none.
    pub async fn refresh(&self, at: &PodContext<'_>, republish: bool) -> bool {
        let mut is_done = true;
        for volume in &at.pod.spec.volumes {
            let record = self.records.get(&at.pod.metadata.uid, &volume.name);
            let Some(record) = record.filter(|it| it.phase == Phase::Published) else {
                continue;
            };
            for (is_due, is_expansion, step, reason) in [
                (
                    expand::may_be_due(at, volume, &record),
                    true,
                    "NodeExpandVolume",
                    "VolumeResizeFailed",
                ),
                (
                    republish && record.requires_republish,
                    false,
                    "SetUp",
                    "FailedMount",
                ),
            ] {
                if is_due
                    && let Err(why) = self.refresh_one(at, volume, &record, is_expansion).await
                {
                    let name = &record.spec_name;
                    let message = format!("MountVolume.{step} failed for volume {name:?} : {why}");
                    (at.event)("Warning", reason, message);
                    is_done = false;
                }
            }
        }
        is_done
    }

    async fn refresh_one(
        &self,
        at: &PodContext<'_>,
        volume: &Volume,
        record: &Record,
        is_expansion: bool,
    ) -> Result<(), String> {
        let locked = self.records.lock(record).await;
        let Some((mut record, _lock)) = locked.filter(|(it, _)| it.phase == Phase::Published)
        else {
            return Ok(());
        };
        let mut client = self.drivers.client(&record.driver).await?;
        let details = if is_expansion {
            self.server.details(at.pod, &volume.name).await?.into()
        } else {
            self.server.recent_details(at.pod, &volume.name).await?
        };
        let source = Source::of(at.pod, volume, &details.volume);
        let source = source.ok_or("its PersistentVolume is gone")?;
        let requests = Requests {
            pod: at.pod,
            source: &source,
            details: &details,
            capabilities: &client.capabilities,
        };
        if is_expansion {
            self.expand(&mut client.node, at, &requests, &mut record)
                .await
        } else {
            self.publish(&mut client.node, &requests, &mut record).await
        }
    }
}
