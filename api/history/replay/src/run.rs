//! Runs a replay on a thread of its own, in bounded steps, and sends its lines to a reader: rounds, decisions, progress and the summary.

use super::lines::{self, Renderer};
use super::request::Selection;
use super::{Reason, ReplayError, ReplayedRound, Request, Rounds, Source, Verdict};
use audit::viewer::Viewer;
use eventstore::{Key, Time};
use eventstore_disk::ReadBudget;
use eventstore_disk::Store;
use kinds::catalog::Catalog;
use protocol::{Breakpoint, ReplayFailure, ReplayLine, ReplayProgress, ReplaySummary};
use seams::Worker;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at};
use types::error::StatusError;

/// Rounds that are replayed, or decisions that are rendered, in one step.
const STEP_ITEMS: usize = 64;
/// Progress lines also keep the connection alive.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// A reader that takes no line for this long is dropped.
const SEND_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Replay {
    viewer: Viewer,
    store: Store,
    catalog: Arc<Catalog>,
    has_all_sessions: bool,
    range: RangeInclusive<u64>,
    selection: Selection,
    show_secrets: bool,
    rounds: Rounds,
    /// The last round, with the positions of its decisions that are still to be shown.
    showing: Option<(ReplayedRound, VecDeque<usize>)>,
    counts: Counts,
    /// The revision of the last round.
    reached: u64,
    is_at_breakpoint: bool,
}

#[derive(Default)]
struct Counts {
    equal: u64,
    equal_by_events: u64,
    different: u64,
    not_comparable: BTreeMap<Reason, u64>,
    decisions: usize,
}

impl Replay {
    /// A capacity for the channel that `run` sends to.
    pub const MAX_QUEUED_LINES: usize = 16;

    pub(super) fn new(
        store: Store,
        catalog: Arc<Catalog>,
        viewer: Viewer,
        has_all_sessions: bool,
        request: &Request,
        now: Time,
    ) -> Result<Self, StatusError> {
        let (selection, range) = (request.selection(&catalog)?, request.range(&store, now)?);
        Ok(Self {
            viewer,
            store,
            catalog,
            has_all_sessions,
            selection,
            show_secrets: request.show_secrets,
            rounds: Rounds::starting_at(*range.start()),
            showing: None,
            counts: Counts::default(),
            reached: *range.start(),
            is_at_breakpoint: false,
            range,
        })
    }

    pub(super) fn breakpoint(&self) -> Option<&Key> {
        self.selection.breakpoint.as_ref()
    }

    /// The last line is a summary or an error. It ends early if the reader goes away, or if the future is dropped.
    pub async fn run(self, worker: Box<dyn Worker>, lines: mpsc::Sender<ReplayLine>) {
        // Dropped before the worker, which waits for its thread.
        let running = Arc::new(());
        let started = Instant::now();
        let mut progress = interval_at(started + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        let mut replay = self;
        let last = loop {
            let position = ReplayLine::Progress(ReplayProgress {
                revision: replay.reached,
                to: *replay.range.end(),
            });
            let running = Arc::downgrade(&running);
            let budget = ReadBudget::current();
            let mut step = std::pin::pin!(seams::run(&*worker, move || {
                let stepped = budget.sync_scope(|| replay.step(&|| running.strong_count() == 0));
                (replay, stepped)
            }));
            let stepped = loop {
                tokio::select! {
                    () = lines.closed() => return,
                    // A reader that lags has other lines to read.
                    _ = progress.tick() => drop(lines.try_send(position.clone())),
                    stepped = &mut step => break stepped,
                }
            };
            let (batch, is_done) = match stepped {
                Ok((returned, Ok(stepped))) => {
                    replay = returned;
                    stepped
                }
                Ok((_, Err(error))) => break failure(&error),
                Err(error) => break failure(&error),
            };
            for line in batch {
                if lines.send_timeout(line, SEND_TIMEOUT).await.is_err() {
                    return;
                }
            }
            if is_done {
                break replay.summary(started.elapsed());
            }
        };
        // The reader may have gone.
        drop(lines.send_timeout(last, SEND_TIMEOUT).await);
    }

    /// Returns some lines, and whether they are the last.
    fn step(
        &mut self,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(Vec<ReplayLine>, bool), ReplayError> {
        let mut lines = Vec::new();
        for _ in 0..STEP_ITEMS {
            if let Some(line) = self.next_decision() {
                lines.push(line);
                continue;
            }
            self.showing = None;
            if self.is_at_breakpoint {
                return Ok((lines, true));
            }
            let source = Source {
                store: &self.store,
                has_all_sessions: self.has_all_sessions,
                is_cancelled,
            };
            let Some(mut round) = self.rounds.next(source, *self.range.end())? else {
                return Ok((lines, true));
            };
            self.reached = round.revision;
            let Some(seen) = self.narrow(&mut round) else {
                continue;
            };
            self.count(&round, seen);
            let shown = self.select(&round);
            if !shown.is_empty() || round.verdict == Verdict::Different {
                lines.push(ReplayLine::Round(lines::round(&self.viewer, &round, seen)));
                self.showing = Some((round, shown));
            }
        }
        Ok((lines, false))
    }

    fn next_decision(&mut self) -> Option<ReplayLine> {
        let (round, shown) = self.showing.as_mut()?;
        let (position, (world, replayed)) = (shown.pop_front()?, round.replayed.as_ref()?);
        let renderer = Renderer {
            viewer: &self.viewer,
            store: &self.store,
            catalog: &self.catalog,
            show_secrets: self.show_secrets,
            world,
        };
        let decision = renderer.decision(round, position, &replayed.decisions[position]);
        Some(ReplayLine::Decision(Box::new(decision)))
    }

    /// Judges a round by the decisions that the caller sees, and returns their number. None if that leaves nothing of it.
    fn narrow(&self, round: &mut ReplayedRound) -> Option<usize> {
        let decided = &round.round.decided;
        if self.viewer.sees_everything() {
            return Some(decided.len());
        }
        let sees = |position: &usize| {
            let decided = decided.get(*position);
            decided.is_some_and(|(_, key)| self.viewer.sees_at(key, round.round.world))
        };
        round.mismatches.retain(sees);
        if round.verdict == Verdict::Different && round.mismatches.is_empty() {
            round.verdict = match round.recorded {
                Some(_) => Verdict::Equal,
                None => Verdict::NotComparable(Reason::NoDigest),
            };
        }
        Some((0..decided.len()).filter(sees).count()).filter(|seen| *seen > 0)
    }

    /// The positions of the decisions to show. It also notes whether the round reaches the breakpoint.
    fn select(&mut self, round: &ReplayedRound) -> VecDeque<usize> {
        let decisions = round
            .replayed
            .iter()
            .flat_map(|(_, replayed)| &replayed.decisions);
        let mut shown = VecDeque::new();
        for (position, ((name, key), decision)) in
            round.round.decided.iter().zip(decisions).enumerate()
        {
            let is_mismatch = round.mismatches.contains(&position);
            // That is what this version would decide, and not what happened.
            let is_hypothetical =
                is_mismatch && round.verdict == Verdict::NotComparable(Reason::OtherLogic);
            if is_hypothetical || !self.viewer.sees_at(key, round.round.world) {
                continue;
            }
            let differs = round.verdict == Verdict::Different && is_mismatch;
            if differs || self.selection.shows(name, key, decision) {
                shown.push_back(position);
            }
            self.is_at_breakpoint |= self.selection.stops_at(name, key, decision);
        }
        shown
    }

    fn count(&mut self, round: &ReplayedRound, decisions: usize) {
        let counts = &mut self.counts;
        counts.decisions += round.replayed.as_ref().map_or(0, |_| decisions);
        *match round.verdict {
            Verdict::Equal => &mut counts.equal,
            Verdict::EqualByEvents => &mut counts.equal_by_events,
            Verdict::Different => &mut counts.different,
            Verdict::NotComparable(reason) => counts.not_comparable.entry(reason).or_default(),
        } += 1;
    }

    fn summary(&self, took: Duration) -> ReplayLine {
        let counts = &self.counts;
        let equal = counts.equal + counts.equal_by_events;
        let not_comparable: u64 = counts.not_comparable.values().sum();
        let rounds = equal + counts.different + not_comparable;
        let reasons = counts.not_comparable.iter();
        let reasons = reasons.map(|(reason, count)| (lines::reason_name(*reason), *count));
        let stopped_at = self.is_at_breakpoint.then_some(self.reached);
        let breakpoint = self.selection.breakpoint.as_ref();
        let seconds = took.max(Duration::from_millis(1)).as_secs_f64();
        ReplayLine::Summary(ReplaySummary {
            from: *self.range.start(),
            to: stopped_at.unwrap_or(*self.range.end()),
            rounds,
            decisions: counts.decisions,
            equal,
            equal_by_events: counts.equal_by_events,
            different: counts.different,
            not_comparable,
            reasons: reasons.collect(),
            pruned_before: self.rounds.pruned_before,
            breakpoint: breakpoint.map(|key| Breakpoint {
                key: key.into(),
                round: stopped_at,
            }),
            seconds,
            rounds_per_second: (rounds as f64 / seconds).round() as u64,
        })
    }
}

fn failure(error: &dyn std::error::Error) -> ReplayLine {
    ReplayLine::Error(ReplayFailure {
        message: format!("failed to replay: {error}"),
    })
}
