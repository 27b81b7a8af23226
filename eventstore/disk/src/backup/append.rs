//! Appends a finished event to a store that has no Raft log yet. A recovery writes objects this way, because only an event can give them
//! their former uids and timestamps.

use super::LoadError;
use crate::Store;
use eventstore::{Applied, Archived};
use std::sync::Arc;

impl Store {
    /// Folds the event as a backup's events are folded. Never call it on a member's store, because the event is not replicated.
    /// After an error the store is read-only.
    pub fn append(&self, archived: Archived) -> Result<(), LoadError> {
        let mut writer = self.writer();
        writer.check_writable()?;
        writer.begin();
        let Archived { envelope, bodies } = archived;
        let event = self.state().replay(&envelope, bodies, |_| false)?;
        let view = self.state().view().clone();
        let applied = [Applied {
            position: view.position,
            events: vec![(Arc::new(event), envelope)],
            ..Applied::default()
        }];
        writer.write(&applied, &view, &[])?;
        let published = writer.published(view);
        writer.replaced = Some(self.publish(published, &applied));
        Ok(())
    }
}
