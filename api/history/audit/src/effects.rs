//! `GET /reckon/v1/effects`: the tree of events that an event caused, directly or through others. See docs/reference/api.md.
//!
//! An event names only its cause, so the later events are scanned in order. No object is read.
//! An event that the caller does not see is left out, and its effects hang from the nearest cause that is shown.

use super::event_json;
use super::query::number;
use super::viewer::Viewer;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use eventstore::Envelope;
use eventstore_disk::{ReadError, Store};
use protocol::{ChangeType, ChangedObject, Cut, Effect, Effects};
use seams::{Order, blocking};
use types::error::StatusError;

const DEFAULT_LIMIT: u64 = 200;
const MAX_LIMIT: u64 = 10_000;
/// The later events are searched up to this size: about 300,000 events.
const MAX_SCAN_BYTES: usize = 64 << 20;
const BATCH_BYTES: usize = 256 << 10;
/// Changes that are listed for one event.
const MAX_CHANGES: usize = 20;

/// `?revision=[&limit=&namespace=]`. The router authorizes the request in `namespace`, which filters nothing.
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let revision = number(call, "revision")?.filter(|revision| *revision > 0);
    let revision = revision.ok_or_else(|| {
        StatusError::bad_request("revision is required and starts at 1, as in revision=1207")
    })?;
    let limit = number(call, "limit")?.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        let message = format!("limit must be between 1 and {MAX_LIMIT}");
        return Err(StatusError::bad_request(message));
    }
    let view = call.replica().linearizable(call.deadline).await;
    let newest = view.map_err(|error| unavailable(&error))?.revision;
    let store = call.replica().store();
    let Some(root) = store.recorded_at(revision).map_err(past_error)? else {
        return Err(StatusError::bad_request(format!(
            "revision {revision} is in the future: the cluster is at revision {newest}"
        )));
    };
    if !viewer.sees_event(&root.envelope) {
        return Err(super::query::unseen_revision(call, revision));
    }
    let mut tree = Tree::new(viewer, &root.envelope, limit as usize);
    let cut = blocking(|| tree.grow(store, newest)).map_err(past_error)?;
    let searched_to = tree.searched_to;
    let answer = Effects {
        items: tree.into_items(),
        cut,
        searched_to,
        unseen: super::unseen::of(call, viewer, None, "", &(revision..=newest)),
        revision: newest,
    };
    Ok(Reply::json(200, &answer))
}

struct Tree<'a> {
    viewer: &'a Viewer,
    /// In the order of their revisions. The first is the root.
    nodes: Vec<Node>,
    /// How many more effects may be shown.
    room: usize,
    searched_to: u64,
}

struct Node {
    first: u64,
    last: u64,
    /// The index of this node if it is shown, or else of its nearest cause that is.
    shown_as: usize,
    /// None if the caller does not see the event.
    item: Option<Box<Effect>>,
    children: Vec<usize>,
}

impl<'a> Tree<'a> {
    fn new(viewer: &'a Viewer, root: &Envelope, limit: usize) -> Self {
        Self {
            viewer,
            nodes: vec![Node::new(root, 0, Some(item(viewer, root)))],
            room: limit,
            searched_to: root.last,
        }
    }

    /// Searches up to revision `to`. Returns the bound that ended the search earlier, if one did.
    fn grow(&mut self, store: &Store, to: u64) -> Result<Option<Cut>, ReadError> {
        let mut bytes = 0;
        while self.searched_to < to {
            if bytes >= MAX_SCAN_BYTES {
                return Ok(Some(Cut::Search));
            }
            let range = self.searched_to + 1..=to;
            let batch = store.scan_events(None, range, Order::Ascending, BATCH_BYTES)?;
            if batch.events.is_empty() {
                break;
            }
            bytes += batch.bytes;
            if !batch.events.iter().all(|event| self.visit(&event.envelope)) {
                return Ok(Some(Cut::Limit));
            }
        }
        Ok(None)
    }

    /// Adds the event if it is an effect. False if there is no room for it.
    fn visit(&mut self, event: &Envelope) -> bool {
        // What a round decided names it as the round, and not as the cause.
        let parent = self.holding(event.cause.revision);
        if let Some(parent) = parent.or_else(|| self.holding(event.cause.round)) {
            let (parent, child) = (self.nodes[parent].shown_as, self.nodes.len());
            let node = if !self.viewer.sees_event(event) {
                Node::new(event, parent, None)
            } else if self.room == 0 {
                return false;
            } else {
                self.room -= 1;
                self.nodes[parent].children.push(child);
                Node::new(event, child, Some(item(self.viewer, event)))
            };
            self.nodes.push(node);
        }
        self.searched_to = event.last;
        true
    }

    fn holding(&self, revision: u64) -> Option<usize> {
        let index = self.nodes.partition_point(|node| node.last < revision);
        (self.nodes.get(index)?.first <= revision).then_some(index)
    }

    /// Depth first. The list is flat, because a chain of status reports may be deeper than a JSON parser allows.
    fn into_items(mut self) -> Vec<Effect> {
        let (mut items, mut stack) = (Vec::new(), vec![(0, 0, None)]);
        while let Some((index, depth, parent)) = stack.pop() {
            let node: &mut Node = &mut self.nodes[index];
            items.extend(node.item.take().map(|item| Effect {
                depth,
                parent,
                ..*item
            }));
            let children = node.children.iter().rev();
            stack.extend(children.map(|child| (*child, depth + 1, Some(node.last))));
        }
        items
    }
}

impl Node {
    fn new(event: &Envelope, shown_as: usize, item: Option<Effect>) -> Self {
        Self {
            first: event.first,
            last: event.last,
            shown_as,
            item: item.map(Box::new),
            children: Vec::new(),
        }
    }
}

fn item(viewer: &Viewer, event: &Envelope) -> Effect {
    let records = event.happened.changes().iter();
    let records = records.filter(|record| !record.key.hidden() && viewer.sees_change(record));
    let changes = records.clone().take(MAX_CHANGES).map(|record| {
        let change = match (record.before, record.hash, record.deletion) {
            (0, _, _) => ChangeType::Created,
            (_, None, _) => ChangeType::Deleted,
            (_, _, Some(_)) => ChangeType::Terminating,
            _ => ChangeType::Updated,
        };
        ChangedObject {
            key: (&record.key).into(),
            change_revision: record.revision,
            change,
        }
    });
    Effect {
        event: event_json::of_envelope(viewer, event),
        changes: changes.collect(),
        change_count: records.count(),
        depth: 0,
        parent: None,
    }
}
