//! The changes before their resource's own horizon. Their versions are gone, but their events still say who changed which object, and when.

use super::item::Item;
use super::request::Search;
use super::scan::Scan;
use eventstore::{ChangeRecord, Envelope, Key, Retention};
use eventstore_disk::{Origin, ReadError, Verb};
use protocol::Change;
use replica::retention::rules::EPHEMERAL;
use seams::Order;

/// The oldest revision at which a search lists a resource's changes. Old Events and Leases are too many to be of use without their contents.
pub(super) fn listed_from(search: &Search, retention: &Retention, resource: &str) -> u64 {
    if search.lists_pruned && !search.filter.needs_objects() && !EPHEMERAL.contains(&resource) {
        return retention.horizon();
    }
    retention.horizon_of(resource)
}

impl Scan<'_> {
    /// The first revision of `from..=to` that the index of an object's versions covers, which ends at its resource's horizon. `None` if
    /// the search's next revision lies before that.
    pub(super) fn versions_from(&self, key: &Key, from: u64, to: u64) -> Option<u64> {
        let first = from.max(self.retention.horizon_of(&key.resource));
        let next = match self.search.order {
            Order::Ascending => from,
            Order::Descending => to,
        };
        (next >= first).then_some(first)
    }

    pub(super) fn visit_pruned(
        &mut self,
        event: &Envelope,
        record: &ChangeRecord,
        verb: Verb,
    ) -> Result<(), ReadError> {
        let resource = &*record.key.resource;
        if record.revision < listed_from(self.search, &self.retention, resource) {
            return Ok(());
        }

        let catalog = self.catalog_with(resource)?;
        let kind = catalog.by_resource(resource);
        if let Some(fold) = self
            .search
            .filter
            .fold(Origin::of(event, resource), verb, kind)
        {
            self.count(fold, 1);
            return Ok(());
        }

        let item = Item {
            event,
            record,
            verb,
            kind,
            diff: Vec::new(),
            object: None,
            deleted_by: None,
        };
        self.page.items.push(Change {
            pruned: true,
            diff: None,
            ..item.into_change(self.viewer, false)
        });
        Ok(())
    }
}
