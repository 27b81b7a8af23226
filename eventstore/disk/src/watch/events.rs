//! A cursor over whole events of all resources, for projections.

use super::block::Block;
use super::cache::Next;
use super::source::{Registration, Source};
use super::waiters::Topic;
use crate::{ReadError, StoreError};
use eventstore::Event;
use seams::blocking;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

/// A cursor over whole events, for projections.
pub struct Events {
    cursor: u64,
    loaded: Option<Arc<Block>>,
    registration: Registration,
}

impl Events {
    pub(crate) fn new(source: &Arc<Source>, from: u64) -> Result<Self, StoreError> {
        Ok(Self {
            cursor: from,
            loaded: None,
            registration: Registration::new(source, None, Topic::All)?,
        })
    }

    /// Waits for the next events, and returns between one and `max`. Cancel-safe.
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Arc<Event>>, ReadError> {
        poll_fn(|context| match self.step(max, Some(context.waker())) {
            Ok(events) if events.is_empty() => Poll::Pending,
            other => Poll::Ready(other),
        })
        .await
    }

    /// Up to `max` available events, without waiting.
    pub fn ready(&mut self, max: usize) -> Result<Vec<Arc<Event>>, ReadError> {
        self.step(max, None)
    }

    fn step(&mut self, max: usize, waker: Option<&Waker>) -> Result<Vec<Arc<Event>>, ReadError> {
        let mut events = Vec::new();
        let mut read_history = false;
        while events.len() < max.max(1) {
            let block = match self.loaded.take().filter(|block| block.last > self.cursor) {
                Some(block) => block,
                None => match self
                    .registration
                    .next(self.cursor, waker.filter(|_| events.is_empty()))
                {
                    Next::Block(block) => block,
                    Next::Skip(up_to) => {
                        self.cursor = up_to;
                        continue;
                    }
                    Next::Behind if !read_history => {
                        read_history = true;
                        blocking(|| self.registration.source.read_block(self.cursor, None))?
                    }
                    Next::Nothing(_) | Next::Behind => break,
                },
            };
            let from = block
                .events
                .partition_point(|event| event.revision() <= self.cursor);
            let remaining = max.max(1) - events.len();
            events.extend(block.events[from..].iter().take(remaining).cloned());
            self.cursor = events
                .last()
                .map_or(block.last, |event: &Arc<Event>| event.revision());
            if block.last > self.cursor {
                self.loaded = Some(block);
            }
        }
        Ok(events)
    }

    /// All events up to this revision were delivered.
    pub fn cursor(&self) -> u64 {
        self.cursor
    }
}
