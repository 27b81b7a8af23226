//! What a write carries from one attempt to the next: the view to plan from, and its place among contending writes.

use super::turns::Turn;
use admission::write::Origin;
use eventstore::View;

pub(super) struct Retry {
    view: View,
    place: Place,
    needs_confirmation: bool,
}

/// A write's place in the queue of a contended object.
enum Place {
    Unqueued,
    /// It lasts until the write ends or must call a webhook. `_turn` is None if the wait for it timed out.
    Front {
        _turn: Option<Turn>,
    },
    /// The write has given up its turn to call a webhook. Its next attempt proposes without queueing again.
    Yielded,
}

impl Retry {
    pub fn new(view: View, origin: Origin) -> Self {
        Self {
            view,
            place: Place::Unqueued,
            needs_confirmation: origin == Origin::Client,
        }
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    /// Other writes wait for this one, so it must call no webhook.
    pub fn has_turn(&self) -> bool {
        matches!(self.place, Place::Front { .. })
    }

    /// Whether the write queues before it proposes, if its object is contended.
    pub fn may_queue(&self) -> bool {
        matches!(self.place, Place::Unqueued)
    }

    pub fn begin_turn(&mut self, turn: Option<Turn>) {
        self.place = Place::Front { _turn: turn };
    }

    /// The next attempt has the same view, and may call webhooks.
    pub fn yield_turn(&mut self) {
        self.place = Place::Yielded;
    }

    /// The next attempt plans from `view`.
    pub fn replan(&mut self, view: View) {
        self.view = view;
        if matches!(self.place, Place::Yielded) {
            self.place = Place::Unqueued;
        }
    }

    /// Whether an end without a proposal must first be checked against a linearizable view. A client's write is checked once.
    pub fn needs_confirmation(&self) -> bool {
        self.needs_confirmation
    }

    pub fn mark_confirmed(&mut self) {
        self.needs_confirmation = false;
    }
}
