//! What an agent writes of the built-in volumes on its node: the state of their directories, in answer to an order that still stands.

use super::{ReportError, Writer};
use crate::volumes::{self, VOLUMES};
use agent_protocol::proto::{VolumeAction, VolumeOrder, VolumeReport};
use eventstore::{Intent, Key, Object};
use types::events::{InvolvedObject, Severity};
use types::local_volume::{LocalVolume, NAME_PREFIX, State};
use types::write::Operation;

fn key(order: &VolumeOrder) -> Key {
    Key::new(VOLUMES, "", format!("{NAME_PREFIX}{}", order.id))
}

impl Writer {
    fn is_ordered(&self, volume: &Object, order: &VolumeOrder) -> bool {
        volumes::order(volume).is_some_and(|(node, own)| node == self.node && own == *order)
    }

    pub(super) fn has_order(&self, order: &VolumeOrder) -> bool {
        let view = self.replica.view();
        let volume = view.get(&key(order));
        volume.is_some_and(|volume| self.is_ordered(volume, order))
    }

    pub(super) async fn write_volume_report(
        &self,
        report: &VolumeReport,
    ) -> Result<(), ReportError> {
        let Some(order) = &report.order else {
            return Ok(());
        };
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
