//! What the tasks that read the source tell the recorder.

use crate::source::{Resource, SourceError};
use eventstore::{Key, Object, Time};
use seams::{Clock, SystemClock};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) enum Message {
    /// The source answered a request that was sent at this time.
    Alive(Time),
    Discovered(Box<super::selection::Selected>),
    Unreachable(SourceError),
    Item(Item),
}

/// One resource's items are processed in their order.
pub(super) struct Item {
    pub resource: Arc<Resource>,
    pub arrival: Time,
    /// A `resourceVersion` of the source.
    pub version: String,
    pub step: Step,
}

pub(super) enum Step {
    Changed(Box<Object>),
    Deleted(Box<Object>),
    Bookmark,
    Listed(Box<Object>),
    /// A list is complete, and had exactly these keys.
    ListEnded(BTreeSet<Key>),
    CaughtUp,
    /// `since` is known if the stream may have stalled while the source was alive.
    Interrupted {
        since: Option<Time>,
        error: SourceError,
    },
}

/// The wall clock, which also counts the time in which the machine was suspended.
pub(super) fn now() -> Time {
    Time::from_ms(SystemClock.wall_ms() as i64)
}
