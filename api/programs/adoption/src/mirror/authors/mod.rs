//! Learns who made a change, from the source's `audit` records and from the calls of the `admission` webhook.
//!
//! ```text
//! feed (tail of a file, standard input) ▸ forms ▸ request ▸ audit ◂ unexplained
//! routes ▸ audit, admission
//! ```

mod admission;
mod audit;
mod feed;
mod forms;
mod observation;
mod request;
mod routes;
mod tail;
mod unexplained;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use apiserver::registry::mirror::AuthorCounts;
use eventstore::{Certainty, Key, LEASES, View};

pub(super) use observation::{Action, Explanation, Observation, Timing};
pub use routes::AuthorRoutes;
pub(super) use unexplained::Unexplained;

/// By the path of an audit log.
pub(super) type Cursors = BTreeMap<String, tail::Cursor>;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Authors(Arc<Mutex<Records>>);

#[derive(Default)]
struct Records {
    audit: audit::Requests,
    admission: admission::Reviews,
}

impl Authors {
    pub(super) fn explain(&self, seen: &Observation, view: &View) -> Option<Explanation> {
        let mut records = self.lock();
        match (
            records.audit.explain(seen),
            records.admission.explain(seen, view),
        ) {
            (Some(audited), Some(admitted)) if audited.author.certainty != Certainty::Exact => {
                match admitted.author.certainty {
                    Certainty::Exact => Some(admitted),
                    _ => (audited.author.user == admitted.author.user).then_some(audited),
                }
            }
            (audited, admitted) => audited.or(admitted),
        }
    }

    pub(super) fn has_reviews(&self, key: &Key) -> bool {
        self.lock().admission.of(key).next().is_some()
    }

    /// Each kube-apiserver has a Lease, and an audit log of its own.
    pub(super) fn count_servers(&self, view: &View) {
        let leases = view.list(LEASES, Some("kube-system")).filter(|it| {
            it.key
                .name
                .trim_start_matches("kube-")
                .starts_with("apiserver-")
        });
        self.lock().audit.servers = leases.count();
    }

    pub(super) fn cursors(&self) -> Cursors {
        self.lock().audit.files.clone()
    }

    pub(super) fn counts(&self) -> AuthorCounts {
        let records = self.lock();
        AuthorCounts {
            audit: records.audit.counts,
            admission: records.admission.counts,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
