//! The delay before a failed pod is replaced: 10 s, doubled for each further failure, up to 10 minutes.
//!
//! It is computed from the stored pods, so a new leader keeps it.

use super::pod::{FAILURES, IGNORED_FAILURES, JobPod};
use super::run::Run;
use eventstore::Time;

const FIRST_DELAY_MS: i64 = 10_000;
const MAX_DELAY_MS: i64 = 600_000;
/// After so many failures the delay is `MAX_DELAY_MS`.
const MAX_FAILURES: usize = 7;

/// When the delay for the failures since the last success ends. Deleted pods are left out, because they disappear once they are counted.
pub fn of_job(run: &Run) -> Option<Time> {
    let ended = |tracked: bool| {
        run.pods.iter().rev().filter(move |pod| {
            pod.is_tracked == tracked
                && pod.pod.finished()
                && !pod.cached.object.is_terminating()
                && run.is_valid(pod)
        })
    };
    // Counting a pod is normally its last change, so this is the order in which they ended, from the last.
    let failed = ended(true).chain(ended(false));
    let failed = Vec::from_iter(
        failed
            .take_while(|pod| !pod.has_succeeded())
            .take(MAX_FAILURES),
    );
    let last = failed.iter().map(|pod| finish_time(run, pod)).max()?;
    Some(last.plus_ms(delay_ms(failed.len() as i64)))
}

/// When the delay of one index ends, given its last failed pod.
pub fn of_index(run: &Run, failed: &JobPod) -> Time {
    let failures = failed.earlier(FAILURES) + failed.earlier(IGNORED_FAILURES) + 1;
    finish_time(run, failed).plus_ms(delay_ms(failures))
}

fn finish_time(run: &Run, pod: &JobPod) -> Time {
    run.world.rebase(pod.finish_time(), pod.cached, run.now)
}

fn delay_ms(failures: i64) -> i64 {
    let doublings = failures.clamp(1, MAX_FAILURES as i64) - 1;
    (FIRST_DELAY_MS << doublings).min(MAX_DELAY_MS)
}
