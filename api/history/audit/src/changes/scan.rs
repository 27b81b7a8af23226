//! Reads one page of a search. A page ends at the search's limit or when its budget is spent, so it may be short and still have a continue
//! token. Events in which the search index shows no match cost nothing, so only a search by name, labels, field or commit can give an empty page.

use super::binding;
use super::deleter::{Deleters, Deletion};
use super::filter::Fold;
use super::indexed::Entered;
use super::item::{self, Item};
use super::pruned::listed_from;
use super::range::{Revisions, before_horizon};
use super::request::Search;
use crate::last_change::is_baseline;
use crate::managed::{self, PageLinks};
use crate::viewer::Viewer;
use crate::{certificates, mutations, stored_history};
use apiserver::catalogs::Catalogs;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{ChangeRecord, Envelope, Retention};
use eventstore_disk::{Origin, ReadError, Store, Verb};
use gitops::Link;
use kinds::catalog::Catalog;
use past::diff;
use past::operation::{Operation, Operations};
use protocol::{Change, ChangePage, Coverage, Folded, HelmOperation, Unseen, UnseenReason};
use seams::{Order, blocking};
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;

/// The cost at which a page ends, in bytes of events read: about 20,000 events.
const PAGE_BUDGET: usize = 4 << 20;
/// The cost of one random read.
pub(super) const SEEK_COST: usize = 2 << 10;
/// The cost of parsing and comparing one byte of an object.
const PARSE_COST: usize = 2;
/// The cost of finding a change's operation: its object, and at times Helm's records.
const OPERATION_COST: usize = 4 * SEEK_COST;
const BATCH_BYTES: usize = 64 << 10;
/// How often a page is read if pruning keeps removing what it reads.
const MAX_ATTEMPTS: usize = 3;

pub(super) enum ScanError {
    Read(ReadError),
    /// From the check of a link to Argo CD or Flux, or the search for Helm's operation.
    Link(StatusError),
}

impl From<ReadError> for ScanError {
    fn from(error: ReadError) -> Self {
        Self::Read(error)
    }
}

/// What led to a change, beyond its own event.
struct Causes {
    deleted_by: Option<Deletion>,
    link: Option<Link>,
}

pub(super) struct Page {
    pub items: Vec<Change>,
    folded: Folded,
    /// What the next page scans.
    pub rest: Revisions,
    follow: bool,
    /// The cluster's revision when the page was read, or the end of the range if that is earlier.
    revision: u64,
    horizon: u64,
    pub unseen: Vec<Unseen>,
    pub coverage: Option<Coverage>,
}

impl Page {
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && self.folded == Folded::default()
    }

    pub fn into_answer(self) -> ChangePage {
        let continues = self.follow || !self.rest.is_empty();
        ChangePage {
            revision: self.revision,
            horizon: self.horizon,
            token: continues.then(|| self.rest.token()),
            folded: self.folded,
            items: self.items,
            unseen: self.unseen,
            coverage: self.coverage,
        }
    }
}

pub(super) fn page(
    call: &RequestContext,
    viewer: &Viewer,
    search: &Search,
    revisions: Revisions,
) -> Result<Page, StatusError> {
    let (store, catalogs) = (call.replica().store(), call.registry().catalogs());
    let catalog = catalogs.current();
    let unseen = super::coverage::of_page(call, viewer, search, revisions);
    let mut attempts = 0;
    loop {
        attempts += 1;
        let retention = store.view().retention.clone();
        let horizon = match &search.filter.resource {
            Some(resource) => listed_from(search, &retention, resource),
            None => retention.horizon(),
        };
        if (1..horizon).contains(&revisions.from) {
            let what = "the start of the search";
            return Err(before_horizon(call.replica(), what, horizon));
        }
        let mut scan = Scan {
            viewer,
            store,
            catalogs,
            catalog: &catalog,
            retention,
            search,
            deleters: Deleters::new(store, &catalog),
            links: PageLinks::new(store, viewer),
            operations: Operations::new(&stored_history::for_operations(store, viewer)),
            entered: Entered::default(),
            cost: 0,
            page: Page {
                items: Vec::new(),
                folded: Folded::default(),
                rest: revisions,
                follow: search.follow,
                revision: revisions.to,
                horizon,
                unseen: unseen.clone(),
                coverage: None,
            },
        };
        match blocking(|| scan.run()) {
            Ok(()) => return Ok(scan.page),
            Err(ScanError::Read(ReadError::Compacted { .. })) if attempts < MAX_ATTEMPTS => {}
            Err(ScanError::Read(error)) => return Err(past_error(error)),
            Err(ScanError::Link(error)) => return Err(error),
        }
    }
}

pub(super) struct Scan<'a> {
    pub viewer: &'a Viewer,
    pub store: &'a Store,
    catalogs: &'a Catalogs,
    catalog: &'a Arc<Catalog>,
    pub retention: Arc<Retention>,
    pub search: &'a Search,
    deleters: Deleters<'a>,
    links: PageLinks<'a>,
    operations: Operations,
    pub entered: Entered,
    pub cost: usize,
    pub page: Page,
}

impl Scan<'_> {
    fn run(&mut self) -> Result<(), ScanError> {
        let (store, order, key) = (self.store, self.search.order, self.search.filter.key());
        // The records of access are not among an object's versions.
        let key = key.filter(|_| self.search.filter.access.is_empty());
        while !self.is_full() {
            let Revisions { from, to } = self.page.rest;
            let from = from.max(self.page.horizon).max(1);
            let first = key
                .as_ref()
                .and_then(|key| self.versions_from(key, from, to));
            let (key, first) = (first.and(key.as_ref()), first.unwrap_or(from));
            if key.is_none() && from <= to && self.follow_index(from..=to)? {
                continue;
            }
            let batch = store.scan_events(key, first..=to, order, BATCH_BYTES)?;
            if batch.events.is_empty() && first > from {
                self.advance(first, to);
                continue;
            }
            if batch.events.is_empty() {
                self.page.rest.from = from.max(to + 1);
                break;
            }
            for event in &batch.events {
                if !self.visit(&event.envelope)? {
                    return Ok(());
                }
            }
            // Counted last, so that every page makes progress.
            let seeks = if key.is_some() { batch.events.len() } else { 1 };
            self.cost += batch.bytes + seeks * SEEK_COST;
        }
        Ok(())
    }

    pub fn is_full(&self) -> bool {
        self.page.items.len() >= self.search.limit || self.cost >= PAGE_BUDGET
    }

    /// Moves the range past `first..=last`.
    pub fn advance(&mut self, first: u64, last: u64) {
        match self.search.order {
            Order::Ascending => self.page.rest.from = last + 1,
            Order::Descending => self.page.rest.to = first - 1,
        }
    }

    /// Adds the event's matching changes to the page. False if the page was full before the event's end.
    pub fn visit(&mut self, event: &Envelope) -> Result<bool, ScanError> {
        let filter = &self.search.filter;
        if super::access::is_record(event) {
            if self.is_full() {
                return Ok(false);
            }
            let item = super::access::item(self.store, self.viewer, self.search, event)?;
            self.page.items.extend(item);
        } else if self.search.period.has(event) && self.matches_sender(event) {
            let records = event.happened.changes();
            for step in 0..records.len() {
                let record = match self.search.order {
                    Order::Ascending => &records[step],
                    Order::Descending => &records[records.len() - 1 - step],
                };
                if !self.page.rest.contains(record.revision) || !filter.matches_key(&record.key) {
                    continue;
                }
                if !self.viewer.sees_change(record) {
                    if self.viewer.take_overflow() {
                        self.cost = PAGE_BUDGET;
                        return Ok(false);
                    }
                    self.advance(record.revision, record.revision);
                    continue;
                }
                if self.is_full() {
                    return Ok(false);
                }
                let listed = self.page.items.len();
                self.visit_change(event, record)?;
                // The right to read the change's manager is still open, so the next page decides.
                let is_left_out = filter.commit.is_some() && self.page.items.len() == listed;
                if is_left_out && self.viewer.take_overflow() {
                    self.cost = PAGE_BUDGET;
                    return Ok(false);
                }
                self.advance(record.revision, record.revision);
            }
            let verb = Verb::of(event, None);
            if self.viewer.sees_everything()
                && filter.matches_without_object(event)
                && filter.matches_verb(verb)
            {
                if self.is_full() {
                    return Ok(false);
                }
                let mut item = item::without_object(self.viewer, event, verb);
                if let Some(revocation) = certificates::revocation_in(self.store, event)? {
                    item.event.happened = format!("certificates of {} revoked", revocation.target);
                }
                self.page.items.push(item);
            }
        }
        self.advance(event.first, event.last);
        Ok(true)
    }

    /// Notes a change that the searched user may have made, if a mirror does not know its author.
    fn matches_sender(&mut self, event: &Envelope) -> bool {
        let filter = &self.search.filter;
        if !filter.matches_credential(event) {
            return false;
        }
        if filter.user.is_none() {
            return true;
        }
        let author = self.viewer.author(event.last, &event.actor);
        if filter.matches_actor(&author) {
            return true;
        }

        let is_unknown = author.name().is_empty() && !is_baseline(event);
        let would_match = |record: &ChangeRecord| {
            filter.matches_key(&record.key)
                && filter.matches_verb(Verb::of(event, Some(record)))
                && self.viewer.sees_change(record)
        };
        if is_unknown && event.happened.changes().iter().any(would_match) {
            let outside = Unseen {
                reason: UnseenReason::Outside,
                what: "changes whose author is unknown".to_owned(),
            };
            if !self.page.unseen.contains(&outside) {
                self.page.unseen.push(outside);
            }
        }
        false
    }

    fn visit_change(&mut self, event: &Envelope, record: &ChangeRecord) -> Result<(), ScanError> {
        let (search, resource) = (self.search, &*record.key.resource);
        let filter = &search.filter;
        let verb = Verb::of(event, Some(record));
        if !filter.matches_verb(verb) {
            return Ok(());
        }
        if record.revision < self.retention.horizon_of(resource) {
            return Ok(self.visit_pruned(event, record, verb)?);
        }
        let origin = Origin::of(event, resource);
        if !filter.may_match_commit(origin, verb) {
            return Ok(());
        }

        let mut causes = None;
        if let Some(commit) = &filter.commit {
            let link = &causes.insert(self.causes(event, record, verb)?).link;
            let is_synced = |link: &Link| managed::has_synced(link, commit, self.viewer);
            if !link.as_ref().is_some_and(is_synced) {
                return Ok(());
            }
        }

        let catalog = self.catalog_with(resource)?;
        let kind = catalog.by_resource(resource);
        let fold = filter.fold(origin, verb, kind);
        let is_update = record.before > 0 && record.hash.is_some();
        let is_binding = binding::is_binding(resource);
        let shows_objects = fold.is_none() && (is_update || is_binding || search.objects);
        let (before, after) = if filter.needs_objects() || shows_objects {
            self.read_objects(record)?
        } else {
            (Value::Null, Value::Null)
        };
        let field = filter.field.as_ref();
        let field_diff = field.map(|field| field.diff(kind, &before, &after));
        if !filter.matches_labels(&before, &after) || field_diff.as_ref().is_some_and(Vec::is_empty)
        {
            return Ok(());
        }
        match fold {
            Some(fold) => self.count(fold, 1),
            None => {
                let diff =
                    field_diff.or_else(|| is_update.then(|| diff::of_kind(kind, &before, &after)));
                let Causes { deleted_by, link } = match causes {
                    Some(known) => known,
                    None => self.causes(event, record, verb)?,
                };
                let last_version = if after.is_null() { before } else { after };
                let binding = is_binding.then(|| binding::summary(&record.key, &last_version));
                let item = Item {
                    event,
                    record,
                    verb,
                    kind,
                    diff: diff.unwrap_or_default(),
                    object: search.objects.then_some(last_version),
                    deleted_by,
                };
                let mut item = item.into_change(self.viewer, search.show_secrets);
                item.binding = binding;
                item.mutations = mutations::of(self.store, event, item.key.as_ref())?;
                item.managed = link.map(|link| managed::managed_by(&link, self.viewer));
                if filter.summarize {
                    item.operation = self.helm_operation(event, record)?;
                }
                self.page.items.push(item);
            }
        }
        Ok(())
    }

    fn helm_operation(
        &mut self,
        event: &Envelope,
        record: &ChangeRecord,
    ) -> Result<Option<HelmOperation>, ScanError> {
        let write = self.links.version(event, record);
        if !write.is_edit() || event.command_id().is_some() {
            return Ok(None);
        }

        self.cost += OPERATION_COST;
        let operation = self.operations.of(&write, &self.links.links);
        Ok(match operation.map_err(ScanError::Link)? {
            Operation::Helm(helm) => Some(super::operation::describe(&helm, &write, self.viewer)),
            Operation::Sync(_) | Operation::Command(_) | Operation::Event(_) => None,
        })
    }

    fn causes(
        &mut self,
        event: &Envelope,
        record: &ChangeRecord,
        verb: Verb,
    ) -> Result<Causes, ScanError> {
        let deleted_by = match verb {
            Verb::Delete => self.deleters.find(event, record, &mut self.cost)?,
            Verb::Create | Verb::Update | Verb::Patch => None,
        };

        let mut link = None;
        if self.search.managers {
            let deletion = deleted_by.as_ref().map(|it| &it.record);
            let found = self.links.find(event, record, deletion, &mut self.cost);
            link = found.map_err(ScanError::Link)?;
        }
        Ok(Causes { deleted_by, link })
    }

    pub fn count(&mut self, fold: Fold, changes: u64) {
        match fold {
            Fold::StatusUpdate => self.page.folded.status_updates += changes,
            Fold::Other => self.page.folded.other += changes,
        }
    }

    /// The current catalog, or the one with the deleted definitions if it lacks the resource.
    pub fn catalog_with(&self, resource: &str) -> Result<Arc<Catalog>, ReadError> {
        match self.catalog.by_resource(resource) {
            Some(_) => Ok(self.catalog.clone()),
            None => self.catalogs.with_deleted(),
        }
    }

    /// The versions before and after a change; an absent one is null.
    fn read_objects(&mut self, record: &ChangeRecord) -> Result<(Value, Value), ReadError> {
        let change = self.store.change_objects(record)?;
        let (before, after) = (change.before.as_deref(), change.after.as_deref());
        for object in before.into_iter().chain(after) {
            self.cost += SEEK_COST + PARSE_COST * object.bytes.len();
        }
        Ok(self.viewer.open_change(before, after))
    }
}
