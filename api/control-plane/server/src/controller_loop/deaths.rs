//! Marks the decision in progress, and after a crash records in the log in which one this server died.

use apiserver::server_write;
use eventstore::{Change, Expectation, Expected, Intent, Key, Mutation, Time, View};
use reconcilers::World;
use reconcilers::set_aside::{self, Record};
use replica::membership::stored;
use replica::{Draft, Replica};
use std::path::Path;
use std::time::Duration;
use tasks::{CrashMarks, Mark};
use tokio::time::Instant;
use uuid::Uuid;

const FILE: &str = "deciding";
/// The controllers wait meanwhile.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);
/// A leader that cannot write the record, for example on a full disk, starts its controllers after this many failures.
const MAX_FAILURES_AS_LEADER: u32 = 30;

/// The default marks nothing.
#[derive(Default)]
pub struct DeathRecorder {
    pub(super) marks: CrashMarks,
    /// The previous process's death, until the log has it.
    unrecorded: Option<Death>,
    /// The record's revision before the last attempt, or 0 if there was no record.
    attempted_from: Option<u64>,
    failures_as_leader: u32,
}

struct Death {
    reconciler: String,
    uid: Uuid,
    version: i64,
    /// A hang has no other cause, so one is enough.
    is_hang: bool,
}

/// A key without an object is not marked, because nobody could edit it. Nor is one that is set aside, because it is not decided.
pub(super) fn mark<'a>(
    marks: &'a CrashMarks,
    world: &World,
    reconciler: &str,
    key: &Key,
    now: Time,
) -> Option<Mark<'a>> {
    let cached = world
        .get(key)
        .filter(|_| world.set_aside_until(reconciler, key, now).is_none())?;
    let (uid, version) = (cached.object.uid(), set_aside::version(cached));
    Some(marks.mark(&format!("{uid} {version} {reconciler} {key}")))
}

impl Death {
    fn parse(mark: &str) -> Option<Self> {
        let mut words = mark.split(' ');
        Some(Self {
            uid: words.next()?.parse().ok()?,
            version: words.next()?.parse().ok()?,
            reconciler: words.next()?.to_owned(),
            is_hang: false,
        })
    }

    /// Also removes the records that no longer count. None if the object is gone.
    fn draft(&self, view: &View, clock_ms: i64) -> Option<Draft> {
        let object = view
            .objects()
            .find(|object| object.uid() == self.uid)?
            .key
            .clone();
        let key = Record::key(self.uid);
        let before = view.get(&key);
        let mut deaths = before
            .and_then(|it| Record::read(it))
            .map_or_default(|record| record.deaths);
        let own = deaths.entry(self.reconciler.clone()).or_default();
        *own = own.and_another(self.version, clock_ms);
        while self.is_hang && own.set_aside_until(self.version, clock_ms).is_none() {
            *own = own.and_another(self.version, clock_ms);
        }
        let is = before.map_or(Expected::Absent, |it| Expected::Revision(it.revision()));
        let what = format!(
            "record {} in a decision of {}",
            if self.is_hang {
                "a hang"
            } else {
                "a server's death"
            },
            self.reconciler
        )
        .into();
        let mut changes = vec![stored::put(
            key.clone(),
            "Deaths",
            &Record { object, deaths },
        )];
        for other in view
            .list(set_aside::RESOURCE, None)
            .filter(|other| other.key != key)
        {
            if Record::read(other)
                .is_none_or(|record| record.deaths.values().all(|it| it.is_forgotten(clock_ms)))
            {
                changes.push(Change {
                    key: other.key.clone(),
                    what: Mutation::Remove,
                });
            }
        }
        Some(Draft::objects(
            Intent::Reconcile { what },
            vec![Expectation { key, is }],
            changes,
        ))
    }
}

impl DeathRecorder {
    pub fn open(data_dir: &Path) -> Self {
        let (marks, left) = CrashMarks::open(&data_dir.join(FILE));
        let unrecorded = left.first().and_then(|decision| {
            tracing::error!(
                decision,
                "the previous process died during a controller's decision"
            );
            Death::parse(decision)
        });
        Self {
            marks,
            unrecorded,
            attempted_from: None,
            failures_as_leader: 0,
        }
    }

    /// The next [`Self::record`] sets this decision aside.
    pub(super) fn note_hang(&mut self, world: &World, reconciler: &str, key: &Key) {
        self.unrecorded = world.get(key).map(|cached| Death {
            reconciler: reconciler.to_owned(),
            uid: cached.object.uid(),
            version: set_aside::version(cached),
            is_hang: true,
        });
        (self.attempted_from, self.failures_as_leader) = (None, 0);
    }

    /// False while the death is not in the log. The server must not start its controllers then: leaders that die at once commit nothing.
    pub(super) async fn record(&mut self, replica: &Replica) -> bool {
        let Some(death) = &self.unrecorded else {
            return true;
        };
        let earlier = self.attempted_from;
        let plan = |view: &View| {
            let revision = view
                .get(&Record::key(death.uid))
                .map_or(0, |record| record.revision());
            // An attempt with an unknown outcome may have changed it, and one death must not count as two.
            if earlier.is_some_and(|earlier| earlier != revision) {
                return Ok(None);
            }
            self.attempted_from = Some(revision);
            Ok(death.draft(view, replica.clock().ms()))
        };
        let (mut request, deadline) = (
            server_write::request(replica),
            Instant::now() + RECORD_TIMEOUT,
        );
        if let Err(error) = server_write::hidden(replica, &mut request, deadline, plan).await {
            self.failures_as_leader += u32::from(replica.node().status().leads());
            if self.failures_as_leader < MAX_FAILURES_AS_LEADER {
                tokio::time::sleep_until(deadline).await;
                return false;
            }
            tracing::warn!(%error, "failed to record the previous process's death");
        }
        self.unrecorded = None;
        true
    }
}

impl Drop for DeathRecorder {
    fn drop(&mut self) {
        self.marks.close();
    }
}
