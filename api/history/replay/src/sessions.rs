//! The agents' sessions and the format level as of a past revision.
//!
//! The store keeps only their current values, and has no index of their events. An estimate from the current values reads no history, and
//! is enough for a round whose digest then matches. A search of the surrounding events gives the exact values.

use super::{PAGE_EVENTS, ReplayError, Source};
use eventstore::{EventKind, Session, Text, Time, View};
use std::collections::{BTreeMap, BTreeSet};

/// How many events are searched in each direction. What is further away counts as unknown, like what was pruned.
const MAX_SEARCH_EVENTS: usize = 2_000_000;

pub(super) struct Past {
    pub sessions: BTreeMap<Text, Session>,
    /// Nodes whose entry in `sessions` may be missing or wrong.
    pub unknown: BTreeSet<Text>,
    /// Any node that `sessions` lacks may have had one.
    pub all_unknown: bool,
    pub level: u32,
    pub is_level_known: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Estimate,
    Search,
}

pub(super) fn as_of(
    source: Source,
    view: &View,
    revision: u64,
    method: Method,
) -> Result<Past, ReplayError> {
    let mut past = Past {
        sessions: BTreeMap::new(),
        unknown: BTreeSet::new(),
        all_unknown: true,
        level: view.level,
        is_level_known: false,
    };
    if method == Method::Search {
        let later = view.revision.saturating_sub(revision);
        let is_start_nearer = view.retention.horizon() == 0 && revision <= later;
        if !is_start_nearer && later <= MAX_SEARCH_EVENTS as u64 {
            past = unchanged_since(source, view, revision)?;
        }
        look_back(source, view, revision, &mut past)?;
    }
    estimate(source, view, revision, &mut past)?;
    past.all_unknown |= !source.has_all_sessions;
    Ok(past)
}

/// Fills in the unknown sessions from the current ones. They stay marked as unknown.
fn estimate(
    source: Source,
    view: &View,
    revision: u64,
    past: &mut Past,
) -> Result<(), ReplayError> {
    let event = source.store.recorded_at(revision)?;
    let calendar = &view.settings.calendar;
    let time = event.map(|event| calendar.clock_at(event.envelope.last, event.envelope.time));
    for (node, current) in view.sessions() {
        if past.sessions.contains_key(node) || !(past.all_unknown || past.unknown.contains(node)) {
            continue;
        }
        let mut session = current.clone();
        session.lost = current.lost.filter(|lost| Some(*lost) <= time);
        // The agent has connected since. Most likely it had a session then too, which was not new.
        if current.epoch > revision {
            (session.epoch, session.opened) = (0, Time::from_s(0));
        }
        past.sessions.insert(node.clone(), session);
        past.unknown.insert(node.clone());
    }
    Ok(())
}

/// The current values, of which all that changed after `revision` is marked as unknown.
fn unchanged_since(source: Source, view: &View, revision: u64) -> Result<Past, ReplayError> {
    let sessions = view.sessions();
    let mut past = Past {
        sessions: sessions
            .map(|(node, session)| (node.clone(), session.clone()))
            .collect(),
        unknown: BTreeSet::new(),
        all_unknown: false,
        level: view.level,
        is_level_known: true,
    };
    let mut reached = revision;
    loop {
        let page = source.envelopes(reached + 1, view.revision)?;
        let Some(last) = page.last() else {
            return Ok(past);
        };
        reached = last.last;
        for event in page {
            match event.happened {
                EventKind::SessionOpened { node, .. } | EventKind::SessionLost { node, .. } => {
                    past.sessions.remove(&node);
                    past.unknown.insert(node);
                }
                // It ended all sessions, so the current ones are removed by their own events.
                EventKind::Restored { .. } => past.all_unknown = true,
                EventKind::VersionRaised { level } if past.is_level_known => {
                    (past.level, past.is_level_known) = (level - 1, false);
                }
                _ => {}
            }
        }
    }
}

/// Reads from `revision` backwards until nothing is unknown, or history ends.
fn look_back(
    source: Source,
    view: &View,
    revision: u64,
    past: &mut Past,
) -> Result<(), ReplayError> {
    let oldest = view.retention.horizon().max(1);
    let (mut to, mut searched) = (revision, 0);
    let mut losses = BTreeMap::new();
    let lacks_sessions = |past: &Past| past.all_unknown || !past.unknown.is_empty();
    while to >= oldest
        && searched < MAX_SEARCH_EVENTS
        && (lacks_sessions(past) || !past.is_level_known)
    {
        // Each event has at least one revision, so this range fits in a page.
        let from = to.saturating_sub(PAGE_EVENTS as u64 - 1).max(oldest);
        let page = source.envelopes(from, to)?;
        to = page.first().map_or(from, |event| event.first) - 1;
        searched += page.len();
        for event in page.into_iter().rev() {
            let clock = view.settings.calendar.clock_at(event.last, event.time);
            match event.happened {
                EventKind::SessionLost { epoch, .. } => {
                    losses.insert(epoch, clock);
                }
                EventKind::SessionOpened { node, server } => {
                    let is_wanted = past.unknown.remove(&node) || past.all_unknown;
                    if is_wanted {
                        past.sessions.entry(node).or_insert(Session {
                            server,
                            epoch: event.last,
                            opened: clock,
                            lost: losses.remove(&event.last),
                        });
                    }
                }
                EventKind::VersionRaised { level } => past.found_level(level),
                EventKind::Bootstrapped { level, .. } => {
                    past.found_level(level);
                    past.found_all_sessions();
                }
                EventKind::Restored { .. } => past.found_all_sessions(),
                _ => {}
            }
        }
    }
    Ok(())
}

impl Past {
    fn found_level(&mut self, level: u32) {
        if !self.is_level_known {
            (self.level, self.is_level_known) = (level, true);
        }
    }

    fn found_all_sessions(&mut self) {
        self.unknown.clear();
        self.all_unknown = false;
    }
}
