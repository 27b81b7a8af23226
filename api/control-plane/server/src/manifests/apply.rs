//! Applies one file as one event together with its record, unless the record says that it has been applied.

use super::record::{Record, Step, server_id};
use apiserver::handlers::atomic_apply::{Failure, LocalApply};
use apiserver::{ApiState, server_write};
use eventstore::{Digest, Intent, Rejection, View};
use protocol::{AppliedObject, Manifest};
use replica::{Draft, ProposeError, Replica};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// For one file, with its webhooks.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Each further attempt means that another writer has changed one of the objects.
const MAX_ATTEMPTS: usize = 20;
/// Refused objects that an error names.
const MAX_SHOWN_FAILURES: usize = 3;

pub enum Outcome {
    /// It has no objects.
    Empty,
    /// This version was applied earlier, or by another server.
    Known { digest: String },
    Applied {
        digest: String,
        objects: Vec<AppliedObject>,
    },
    /// The file is changing, or this server cannot reach a majority.
    Postponed,
}

/// The error may be logged.
/// `is_stale`: the file has come back with a rolled-back disk, so it is only noted.
pub async fn apply(api: Arc<ApiState>, file: Manifest, is_stale: bool) -> Result<Outcome, String> {
    let (replica, deadline) = (api.replica(), Instant::now() + TIMEOUT);
    let name = file.name.clone();
    let digest = Digest::of(&[file.text.as_bytes()]).to_string();
    let manifest = LocalApply::parse(api.clone(), file, deadline).map_err(|error| error.message)?;
    if manifest.is_empty() {
        return Ok(Outcome::Empty);
    }
    let (mut as_file, mut as_server) = (manifest.request(), server_write::request(replica));
    for _ in 0..MAX_ATTEMPTS {
        let Ok(view) = replica.linearizable(deadline).await else {
            return Ok(Outcome::Postponed);
        };
        // The state before the bootstrap would refuse every object.
        if view.level == 0 {
            return Ok(Outcome::Postponed);
        }
        let (own, members) = server_ids(replica, &view);
        let mut record = Record::of(&view, &name);
        let (mut expectations, mut object_changes, mut applied) = (Vec::new(), Vec::new(), None);
        match record.step(&own, &digest) {
            Step::Nothing => return Ok(Outcome::Known { digest }),
            Step::Note => {}
            Step::Apply if is_stale => {}
            Step::Apply => {
                let plan = manifest.plan(view.clone()).await;
                if !plan.failures.is_empty() {
                    return Err(describe(&plan.failures));
                }
                (expectations, object_changes) =
                    (plan.prepared.expectations, plan.prepared.changes);
                applied = Some(plan.objects);
                record.set_applied(replica.name(), &digest);
            }
        }
        record.note(&own, &digest);
        let (unchanged, mut changes) = record.write(&view, &name, &members);
        let (request, intent) = if object_changes.is_empty() {
            (&mut as_server, record_intent("record", &name))
        } else {
            (&mut as_file, manifest.intent())
        };
        expectations.push(unchanged);
        changes.append(&mut object_changes);
        let draft = Draft::objects(intent, expectations, changes);
        match (replica.propose(request, draft, deadline).await, applied) {
            (Ok(_), Some(objects)) => return Ok(Outcome::Applied { digest, objects }),
            (Ok(_), None) => return Ok(Outcome::Known { digest }),
            (Err(ProposeError::Rejected(Rejection::Expectation { .. })), _) => {}
            (Err(error), _) => return Err(error.to_string()),
        }
    }
    Err("the objects change faster than the file could be applied".to_owned())
}

/// Records that this server no longer has the file. Once no server has it, the same file can be applied again.
pub async fn forget(replica: &Replica, name: &str) -> Result<(), String> {
    let plan = |view: &View| {
        let (own, members) = server_ids(replica, view);
        let mut record = Record::of(view, name);
        Ok(record.forget(&own).then(|| {
            let (unchanged, changes) = record.write(view, name, &members);
            Draft::objects(record_intent("forget", name), vec![unchanged], changes)
        }))
    };
    let mut request = server_write::request(replica);
    let written = server_write::hidden(replica, &mut request, Instant::now() + TIMEOUT, plan).await;
    written.map_err(|error| error.message)
}

/// This server's id, and those of all members.
fn server_ids(replica: &Replica, view: &View) -> (String, Vec<String>) {
    let status = replica.node().status();
    let members = status.members.iter().map(|member| member.peer.id);
    let all = members.chain([status.id]).map(|id| server_id(view, id));
    (server_id(view, status.id), all.collect())
}

fn record_intent(verb: &str, name: &str) -> Intent {
    let what = format!("{verb} the manifest {name}").into();
    Intent::Reconcile { what }
}

fn describe(failures: &[Failure]) -> String {
    let shown = failures.iter().take(MAX_SHOWN_FAILURES);
    let mut parts = Vec::from_iter(shown.map(|it| format!("{}: {}", it.source, it.error.message)));
    if failures.len() > MAX_SHOWN_FAILURES {
        parts.push("further objects were refused".to_owned());
    }
    parts.join("; ")
}
