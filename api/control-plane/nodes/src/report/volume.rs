//! What an agent writes of the built-in volumes on its node: the state of their directories, in answer to an order that still stands,
//! and that it needs the space of a kept volume.

use super::{ReportError, Writer};
use crate::volumes::{self, VOLUMES};
use agent_protocol::proto::{VolumeAction, VolumeOrder, VolumeReport};
use eventstore::{Intent, Key, Object};
use types::events::{InvolvedObject, Severity};
use types::local_volume::{DISK_PRESSURE_ANNOTATION, LocalVolume, NAME_PREFIX, State};
use types::write::Operation;

fn key(order: &VolumeOrder) -> Key {
    Key::new(VOLUMES, "", format!("{NAME_PREFIX}{}", order.id))
}

impl Writer {
    /// Whether this order still stands, apart from its `kept_since_ms`.
    fn is_ordered(&self, volume: &Object, order: &VolumeOrder) -> bool {
        volumes::order(volume).is_some_and(|(node, own)| {
            node == self.node && own.uid == order.uid && own.action == order.action
        })
    }

    pub(super) fn has_order(&self, order: &VolumeOrder) -> bool {
        let view = self.replica.view();
        let volume = view.get(&key(order));
        volume.is_some_and(|volume| self.is_ordered(volume, order))
    }

    /// The reclaimer then orders the deletion. Nothing is written if a restore has taken the volume since.
    async fn write_disk_pressure(&self, kept: &VolumeOrder) -> Result<(), ReportError> {
        self.change(&key(kept), &|current| {
            let (node, order) = volumes::order(current?)?;
            if node != self.node || order != *kept || order.kept_since_ms.is_none() {
                return None;
            }
            let mut volume = current?.to_value();
            volume["metadata"]["annotations"][DISK_PRESSURE_ANNOTATION] = "true".into();
            Some((Intent::Status, vec![Operation::Update(volume)]))
        })
        .await
    }

    pub(super) async fn write_volume_report(
        &self,
        report: &VolumeReport,
    ) -> Result<(), ReportError> {
        let Some(order) = &report.order else {
            return Ok(());
        };
        if report.needs_space {
            return self.write_disk_pressure(order).await;
        }
        let key = key(order);
        let (state, failure) = match (order.action(), report.exists) {
            (VolumeAction::Create, _) => (State::Present, "ProvisioningFailed"),
            (VolumeAction::Delete, _) => (State::Deleted, "VolumeFailedDelete"),
            (VolumeAction::Check, true) => (State::Present, "VolumeCheckFailed"),
            (VolumeAction::Check, false) => (State::Missing, "VolumeCheckFailed"),
        };
        if !report.error.is_empty() {
            let involved = InvolvedObject {
                api_version: "v1",
                kind: "PersistentVolume",
                name: &key.name,
                uid: &order.uid,
                ..InvolvedObject::default()
            };
            let event = self.write_event(&involved, Severity::Warning, failure, &report.error);
            return event.await;
        }
        self.change(&key, &|current| {
            let mut volume = current.filter(|it| self.is_ordered(it, order))?.to_value();
            if LocalVolume::read(&volume)?.state == state {
                return None;
            }
            state.write_to(&mut volume);
            Some((Intent::Status, vec![Operation::Update(volume)]))
        })
        .await
    }
}
