//! Bugs injected on purpose, to show that the invariants catch them. Each is applied from outside the server: through its disk, through
//! the responses to its clients or peers, or by altering the entries that apply receives. The variant names are the values of `--planted`.

use crate::fakes::SimClock;
use crate::objects::{HOLD, is_counter};
use eventstore::{Actor, Command, Entry, Intent, Position, Proposal, ProposalId, Time};
use seams::Clock;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// A synced write returns without a sync.
    SkippedSync,
    /// Apply does not look at expectations.
    UncheckedExpectation,
    /// The same, of the clients' counters alone: one that was written meanwhile is written over.
    UncheckedCounter,
    /// Apply takes what an agent of a superseded session says.
    UnfencedSession,
    /// Apply does not know a proposal again that it has answered.
    ForgottenOutcome,
    /// Apply stamps its own server's wall clock.
    WallClock,
    /// A store does not write some events down, and so skips their revisions.
    SkippedRevision,
    /// A linearizable read is answered from what the server has.
    StaleRead,
    /// A write is refused by what the server has.
    HastyRefusal,
    /// A watch leaves out an event.
    LostEvent,
    /// A restore leaves out its last change.
    ForgetfulRestore,
    /// The leader takes every member for one that knows the newest level of the log.
    EarlyLevel,
    /// What is written to a slow disk's log, a vote too, is told to be synced before it is.
    ToldEarly,
    /// Apply panics for a while, and not when what it was at is applied again.
    PassingPanic,
    /// Apply lets go of what is held before it moves the horizon.
    LooseHold,
    /// A round is recorded with another clock than its decisions read.
    UnrecordedClock,
}

impl InjectedBug {
    pub const ALL: [Self; 16] = [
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
    ];

    /// What a repetition's attempt is raised by, so that it looks like another proposal and can still be told for what it is.
    pub const REPEATED: u32 = 1 << 20;

    /// By its name here.
    pub fn named(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|planted| format!("{planted:?}") == name)
    }

    /// It shows in what is pruned, held and restored as the run goes. Beside other bugs none of that is done, for they would show in it too.
    pub(crate) fn is_of_the_past(self) -> bool {
        matches!(self, Self::ForgetfulRestore | Self::LooseHold)
    }

    /// What a server's apply is given in place of the entry.
    pub(crate) fn tamper(self, clock: SimClock) -> Option<replica::Tamper> {
        let seen: Mutex<BTreeSet<ProposalId>> = Mutex::default();
        let of_apply = match self {
            Self::SkippedSync
            | Self::SkippedRevision
            | Self::StaleRead
            | Self::HastyRefusal
            | Self::LostEvent
            | Self::EarlyLevel
            | Self::ToldEarly => false,
            Self::UncheckedExpectation
            | Self::UncheckedCounter
            | Self::UnfencedSession
            | Self::ForgottenOutcome
            | Self::WallClock
            | Self::ForgetfulRestore
            | Self::PassingPanic
            | Self::LooseHold
            | Self::UnrecordedClock => true,
        };
        let tamper = move |_: Position, entry: &mut Entry| match self {
            Self::SkippedSync
            | Self::SkippedRevision
            | Self::StaleRead
            | Self::HastyRefusal
            | Self::LostEvent
            | Self::EarlyLevel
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
                        // The fence looks at agents alone.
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
                        proposal.id.attempt += Self::REPEATED;
                    }
                }
            }
            Self::WallClock => entry.clock = Time::from_ms(clock.wall_ms() as i64),
            Self::ForgetfulRestore => entry.proposals.iter_mut().for_each(forget_last),
            Self::PassingPanic => {
                let passed = !PANICS.contains(&clock.since_start());
                assert!(passed, "injected fault");
            }
            Self::LooseHold => let_go(entry),
            Self::UnrecordedClock => {
                for proposal in &mut entry.proposals {
                    if let Command::DigestedRound(round, _) = &mut proposal.act {
                        round.clock = round.clock.plus_ms(1_000);
                    }
                }
            }
        };
        of_apply.then(|| Arc::new(tamper) as replica::Tamper)
    }
}

/// Of a restore, and never all of it: to do nothing is not what it can be accepted for.
fn forget_last(proposal: &mut Proposal) {
    if let (Intent::Restore { .. }, Command::Objects(changes)) =
        (&proposal.intent, &mut proposal.act)
        && changes.len() > 1
    {
        changes.pop();
    }
}

/// When apply panics, in the run's own time. A server that died of it is started later, or again.
const PANICS: Range<Duration> = Duration::from_secs(60)..Duration::from_secs(62);

/// Before what prunes comes what releases.
fn let_go(entry: &mut Entry) {
    let prunes = |proposal: &Proposal| matches!(proposal.act, Command::Prune(_));
    let Some(index) = entry.proposals.iter().position(prunes) else {
        return;
    };
    let mut release = entry.proposals[index].clone();
    release.id.uuid = Uuid::from_u128(!release.id.uuid.as_u128());
    release.intent = Intent::Release;
    release.act = Command::Release { name: HOLD.into() };
    entry.proposals.insert(index, release);
}

/// How an agent's name is carried past the fence: the fence's invariant knows it again.
pub(crate) const UNFENCED: &str = "unfenced:";
