//! Bugs injected on purpose, to show that the invariants catch them. Each is applied from outside the server: through its disk, its settings,
//! the responses to its clients or peers, or by altering the entries that apply receives. The variant names are the values of `--planted`.

use crate::fakes::SimClock;
use crate::objects::{HOLD, is_counter};
use eventstore::{
    Actor, Command, Entry, Intent, LEASES, Position, Proposal, ProposalId, RenewedBy, Time,
};
use seams::Clock;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use uuid::Uuid;

/// A deliberate bug that an invariant must catch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A synced write returns without a sync.
    SkippedSync,
    /// Apply ignores the expectations of proposals.
    UncheckedExpectation,
    /// Apply ignores the expectations on the clients' counters only, so a concurrent increment is overwritten.
    UncheckedCounter,
    /// Apply accepts reports from an agent whose session is superseded.
    UnfencedSession,
    /// Apply does not deduplicate a retried proposal.
    ForgottenOutcome,
    /// Apply stamps its own server's wall clock.
    WallClock,
    /// The store fails to write some events, which leaves gaps in the revisions.
    SkippedRevision,
    /// A linearizable read is served from the server's local, possibly stale state.
    StaleRead,
    /// A write is rejected based on the server's local, possibly stale state.
    HastyRefusal,
    /// A watch leaves out an event.
    LostEvent,
    /// A restore leaves out its last change.
    ForgetfulRestore,
    /// The leader assumes that every member supports the newest format level.
    EarlyLevel,
    /// On a slow disk, log entries and votes are acknowledged before they are synced.
    ToldEarly,
    /// Apply panics for a short period, and succeeds when the same entries are applied later.
    PassingPanic,
    /// Apply releases the hold on history before it prunes.
    LooseHold,
    /// A round is recorded with a different time than its decisions used.
    UnrecordedClock,
    /// Apply prunes further than the leader asked.
    EagerPrune,
    /// Apply records a change of a Lease's holder as a renewal, which may expire.
    DisguisedHolderChange,
    /// The leader deletes archived history at a quarter of its retention.
    EarlyExpiry,
}

impl InjectedBug {
    pub const ALL: [Self; 19] = [
        Self::SkippedSync,
        Self::UncheckedExpectation,
        Self::UncheckedCounter,
        Self::UnfencedSession,
        Self::ForgottenOutcome,
        Self::WallClock,
        Self::SkippedRevision,
        Self::StaleRead,
        Self::HastyRefusal,
        Self::LostEvent,
        Self::ForgetfulRestore,
        Self::EarlyLevel,
        Self::ToldEarly,
        Self::PassingPanic,
        Self::LooseHold,
        Self::UnrecordedClock,
        Self::EagerPrune,
        Self::DisguisedHolderChange,
        Self::EarlyExpiry,
    ];

    /// Added to the attempt number of a duplicate proposal, so that apply treats it as new but the invariant can still recognise it.
    pub const DUPLICATE_ATTEMPT_OFFSET: u32 = 1 << 20;

    /// Parses a variant name.
    pub fn named(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|bug| format!("{bug:?}") == name)
    }

    /// Whether this bug needs pruning, holds and restores during the run. They are disabled for other bugs, which would fail their checks
    /// too.
    pub(crate) fn needs_restore_workload(self) -> bool {
        matches!(self, Self::ForgetfulRestore | Self::LooseHold)
    }

    /// The hook that alters entries before a server applies them; `None` if this bug is not in apply.
    pub(crate) fn tamper(self, clock: SimClock) -> Option<replica::Tamper> {
        let seen: Mutex<BTreeSet<ProposalId>> = Mutex::default();
        let affects_apply = match self {
            Self::SkippedSync
            | Self::SkippedRevision
            | Self::StaleRead
            | Self::HastyRefusal
            | Self::LostEvent
            | Self::EarlyLevel
            | Self::EarlyExpiry
            | Self::ToldEarly => false,
            Self::UncheckedExpectation
            | Self::UncheckedCounter
            | Self::UnfencedSession
            | Self::ForgottenOutcome
            | Self::WallClock
            | Self::ForgetfulRestore
            | Self::PassingPanic
            | Self::LooseHold
            | Self::UnrecordedClock
            | Self::EagerPrune
            | Self::DisguisedHolderChange => true,
        };
        let tamper = move |_: Position, entry: &mut Entry| match self {
            Self::SkippedSync
            | Self::SkippedRevision
            | Self::StaleRead
            | Self::HastyRefusal
            | Self::LostEvent
            | Self::EarlyLevel
            | Self::EarlyExpiry
            | Self::ToldEarly => {}
            Self::UncheckedExpectation => entry
                .proposals
                .iter_mut()
                .for_each(|proposal| proposal.expectations.clear()),
            Self::UncheckedCounter => {
                for proposal in &mut entry.proposals {
                    let expectations = &mut proposal.expectations;
                    expectations.retain(|expected| !is_counter(&expected.key));
                }
            }
            Self::UnfencedSession => {
                for proposal in &mut entry.proposals {
                    if let Actor::Agent { node, epoch } = &proposal.actor {
                        // Fencing applies only to agents.
                        proposal.actor = Actor::Server {
                            name: format!("{UNFENCED}{node}/{epoch}").into(),
                        };
                    }
                }
            }
            Self::ForgottenOutcome => {
                let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                for proposal in &mut entry.proposals {
                    if !seen.insert(proposal.id) {
                        proposal.id.attempt += Self::DUPLICATE_ATTEMPT_OFFSET;
                    }
                }
            }
            Self::WallClock => entry.clock = Time::from_ms(clock.wall_ms() as i64),
            Self::ForgetfulRestore => entry
                .proposals
                .iter_mut()
                .for_each(drop_last_restore_change),
            Self::PassingPanic => {
                let outside_period = !PANIC_PERIOD.contains(&clock.since_start());
                assert!(outside_period, "injected fault");
            }
            Self::LooseHold => release_hold_before_prune(entry),
            Self::EagerPrune => {
                for proposal in &mut entry.proposals {
                    if let Command::Prune(horizons) = &mut proposal.command {
                        horizons.all += 100;
                    }
                }
            }
            Self::DisguisedHolderChange => {
                for proposal in &mut entry.proposals {
                    let mut changes = proposal.command.changes().iter();
                    if proposal.intent == Intent::Update
                        && changes.any(|change| change.key.resource == LEASES)
                    {
                        proposal.intent = Intent::Renew(RenewedBy::Update);
                    }
                }
            }
            Self::UnrecordedClock => {
                for proposal in &mut entry.proposals {
                    if let Command::DigestedRound(round, _) = &mut proposal.command {
                        round.clock = round.clock.plus_ms(1_000);
                    }
                }
            }
        };
        affects_apply.then(|| Arc::new(tamper) as replica::Tamper)
    }
}

/// Drops the last change of a restore, unless it is the only one, because apply does not accept an empty proposal.
fn drop_last_restore_change(proposal: &mut Proposal) {
    if let (Intent::Restore { .. }, Command::Objects(changes)) =
        (&proposal.intent, &mut proposal.command)
        && changes.len() > 1
    {
        changes.pop();
    }
}

/// When apply panics, measured from the start of the run. A server that crashes from it is restarted until the period is over.
const PANIC_PERIOD: Range<Duration> = Duration::from_secs(60)..Duration::from_secs(62);

/// Inserts a release of the hold before the entry's first prune command.
fn release_hold_before_prune(entry: &mut Entry) {
    let prunes = |proposal: &Proposal| matches!(proposal.command, Command::Prune(_));
    let Some(index) = entry.proposals.iter().position(prunes) else {
        return;
    };
    let mut release = entry.proposals[index].clone();
    release.id.uuid = Uuid::from_u128(!release.id.uuid.as_u128());
    release.intent = Intent::Release;
    release.command = Command::Release { name: HOLD.into() };
    entry.proposals.insert(index, release);
}

/// The prefix of the server name that disguises an agent to bypass fencing. The fencing invariant recognises it.
pub(crate) const UNFENCED: &str = "unfenced:";
