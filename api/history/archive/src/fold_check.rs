//! Once a day, folds the archive's newest base and its events in memory, and compares the objects with this server's own.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use eventstore::{LEASES, Object, Time, View};
use replica::Replica;
use tokio::time::sleep;

use super::{Archive, ArchiveError, Chain, Chains, Moment, load};

/// Ticks, which are seconds on a server: before the first fold, after a good one, after a difference, and after a failure to read.
const SETTLE_TICKS: u32 = 10;
const DAY_TICKS: u32 = 86_400;
const DIFFERENCE_TICKS: u32 = 3_600;
const RETRY_TICKS: u32 = 300;

#[derive(Default)]
pub(super) struct FoldCheck(Mutex<State>);

#[derive(Default)]
struct State {
    /// The archive and its proved revision, while this server is the prover.
    proved: Option<(Archive, u64)>,
    wait_ticks: u32,
    folded: Option<Time>,
    /// The revision at which the last fold differed, and how.
    difference: Option<(u64, String)>,
    has_news: bool,
}

impl FoldCheck {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// For another archive.
    pub fn reset(&self) {
        *self.lock() = State {
            wait_ticks: SETTLE_TICKS,
            ..State::default()
        };
    }

    pub fn follow(&self, proved: Option<(Archive, u64)>) {
        self.lock().proved = proved;
    }

    /// Whether a fold has ended since the last call.
    pub fn take_news(&self) -> bool {
        std::mem::take(&mut self.lock().has_news)
    }

    /// The time of the last good fold. A difference stands until a later base has replaced the files that had it.
    pub fn verdict(&self, chain: &Chain) -> Result<Option<Time>, String> {
        let (state, base) = (
            self.lock(),
            chain.base.as_ref().map_or(0, |base| base.revision()),
        );
        match &state.difference {
            Some((revision, why)) if base <= *revision => Err(why.clone()),
            _ => Ok(state.folded),
        }
    }

    /// Never returns.
    pub async fn run(&self, tick: Duration, replica: &Replica) {
        let mut own = None;
        loop {
            sleep(tick).await;
            let due = {
                let mut state = self.lock();
                state.wait_ticks = state.wait_ticks.saturating_sub(1);
                state.proved.clone().filter(|_| state.wait_ticks == 0)
            };
            let Some((archive, proved)) = due else {
                own = None;
                continue;
            };
            // The present state is kept until the archive has reached it.
            own.get_or_insert_with(|| replica.view());
            let Some(own) = own.take_if(|own| own.revision <= proved) else {
                continue;
            };
            let compared = compare(&archive, &own).await;
            let mut state = self.lock();
            state.has_news = true;
            match compared {
                Ok(None) => {
                    (state.folded, state.difference, state.wait_ticks) =
                        (Some(replica.now()), None, DAY_TICKS)
                }
                Ok(difference) => {
                    (state.folded, state.difference, state.wait_ticks) =
                        (None, difference, DIFFERENCE_TICKS)
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to fold the archive; retrying");
                    archive.note_damage(&error);
                    state.wait_ticks = RETRY_TICKS;
                }
            }
        }
    }
}

/// The first difference, with the revision of the newest base that it concerns.
async fn compare(archive: &Archive, own: &View) -> Result<Option<(u64, String)>, ArchiveError> {
    let moment = Moment::Revision(own.revision);
    let chains = Chains::from_latest_base(archive, own.cluster, moment).await?;
    let chain = chains.holding(moment)?;
    let concerned = chain
        .base
        .as_ref()
        .map_or(0, |base| base.revision())
        .max(own.revision - 1);
    let folded = match load::fold(archive, chain, own.revision).await {
        Err(error @ ArchiveError::Load { .. }) => return Ok(Some((concerned, error.to_string()))),
        folded => folded?,
    };
    let left_out = chain.without();
    let is_in = |view: &View, object: &Object| {
        // Either side may lack a Lease's renewals.
        let is_same = |other: &Object| {
            (other.stamps, other.hash) == (object.stamps, object.hash)
                || object.key.resource == LEASES && other.uid() == object.uid()
        };
        left_out.contains(&object.key.resource)
            || view.get(&object.key).is_some_and(|it| is_same(it))
    };
    let differing = seams::blocking(|| {
        own.objects()
            .find(|it| !is_in(&folded, it))
            .or_else(|| folded.objects().find(|it| !is_in(own, it)))
    });
    // Readers of the status may have no right to see the object.
    let what = differing
        .map(|it| &*it.key.resource)
        .or((folded.digest != own.digest).then_some("the digest"));
    Ok(what.map(|what| {
        (
            concerned,
            format!(
                "at revision {}, it differs from the cluster in {what}",
                own.revision
            ),
        )
    }))
}
