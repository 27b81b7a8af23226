//! Keeps one mirror pod in the API for each static pod, and no other. A mirror pod is never run; the server writes the status of the
//! static pod to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use types::pod::{MIRROR_ANNOTATION, Pod, PodPhase};

use super::StaticPod;
use crate::proto::MirrorPodRequest;
use crate::proto::mirror_pod_request::Action;
use crate::session::dial::Dialer;

const RETRY: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The uid of the static pod that `pod` mirrors.
pub(crate) fn mirrored_uid(pod: &Pod) -> Option<&str> {
    let annotation = pod.metadata.annotations.get(MIRROR_ANNOTATION);
    annotation.map(String::as_str)
}

/// The writes that are due. Pure. `phase` gives the phase of a static pod that has a worker, by its uid.
pub(crate) fn writes(
    wanted: &[StaticPod],
    mirrors: &BTreeMap<String, Pod>,
    phase: impl Fn(&str) -> Option<PodPhase>,
) -> Vec<MirrorPodRequest> {
    let mut writes = Vec::new();
    for mirror in mirrors.values() {
        let (meta, uid) = (&mirror.metadata, mirrored_uid(mirror).unwrap_or_default());
        let is_wanted = wanted.iter().any(|pod| pod.is_mirrored_by(mirror));
        // The mirror of a removed manifest stays until its pod has stopped.
        let is_orphan =
            !is_wanted && (phase(uid).is_none() || wanted.iter().any(|pod| pod.uid == uid));
        // A static pod runs again after a shutdown has failed it, but a failed pod in the API never does.
        let is_outdated =
            mirror.status.phase == PodPhase::Failed && phase(uid) == Some(PodPhase::Running);
        if mirror.is_deleted() || is_orphan || is_outdated {
            writes.push(MirrorPodRequest {
                namespace: meta.namespace.clone(),
                name: meta.name.clone(),
                action: Some(Action::DeleteUid(meta.uid.clone())),
            });
        }
    }
    for pod in wanted {
        let mut taken = mirrors.values().map(|mirror| &mirror.metadata);
        if !taken.any(|meta| meta.name == pod.name && meta.namespace == pod.namespace) {
            writes.push(MirrorPodRequest {
                namespace: pod.namespace.clone(),
                name: pod.name.clone(),
                action: Some(Action::Create(pod.object.to_string().into_bytes())),
            });
        }
    }
    writes
}

/// Repeats the writes until the session has brought their results, which takes them off the list.
pub(crate) async fn keep(dialer: Arc<dyn Dialer>, mut due: watch::Receiver<Vec<MirrorPodRequest>>) {
    let mut logged = Vec::new();
    loop {
        let writes = due.borrow_and_update().clone();
        let is_done = writes.is_empty();
        let mut problems = Vec::new();
        for write in writes {
            let pod = format!("{}/{}", write.namespace, write.name);
            let error = match timeout(CALL_TIMEOUT, dialer.write_mirror_pod(write)).await {
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "timed out".to_owned(),
            };
            problems.push((pod, error));
        }
        for (pod, error) in problems.iter().filter(|problem| !logged.contains(*problem)) {
            tracing::warn!(pod, error, "failed to write a mirror pod; retrying");
        }
        logged = problems;
        tokio::select! {
            changed = due.changed() => if changed.is_err() { return },
            () = sleep(RETRY), if !is_done => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn each_static_pod_gets_one_current_mirror() {
        use PodPhase::{Failed, Running};
        let mirror = |of: &str, phase: &str, deleted: Option<&str>| {
            let meta = json!({"namespace": "d", "name": "web", "uid": "m", "deletionTimestamp": deleted, "annotations": {MIRROR_ANNOTATION: of}});
            Pod::parse(&json!({"metadata": meta, "status": {"phase": phase}})).ok()
        };
        let deleted = Some("2026-01-01T00:00:00Z");
        // The manifest's uid, the mirror, the worker's uid and phase, and the write.
        #[rustfmt::skip]
        let rows = [
            (Some("new"), None, None, "create"),
            (Some("new"), mirror("new", "Running", None), Some(("new", Running)), ""),
            (Some("new"), mirror("new", "Running", None), None, ""),
            (Some("new"), mirror("new", "Running", deleted), Some(("new", Running)), "delete m"),
            (Some("new"), mirror("new", "Failed", None), Some(("new", Failed)), ""),
            (Some("new"), mirror("new", "Failed", None), Some(("new", Running)), "delete m"),
            (Some("new"), mirror("old", "Running", None), Some(("old", Running)), ""),
            (Some("new"), mirror("old", "Running", None), Some(("new", Running)), "delete m"),
            (None, mirror("old", "Running", None), None, "delete m"),
        ];
        for (row, (manifest, mirror, worker, expected)) in rows.into_iter().enumerate() {
            let wanted = Vec::from_iter(manifest.map(|uid| StaticPod {
                namespace: "d".into(),
                name: "web".into(),
                uid: uid.into(),
                object: Value::Null,
            }));
            let mirrors = BTreeMap::from_iter(mirror.map(|pod| ("m".to_owned(), pod)));
            let phase = |uid: &str| worker.and_then(|(own, phase)| (own == uid).then_some(phase));
            let words = writes(&wanted, &mirrors, phase).into_iter();
            let words = words.map(|write| match write.action.unwrap() {
                Action::Create(_) => "create".to_owned(),
                Action::DeleteUid(uid) => format!("delete {uid}"),
            });
            assert_eq!(Vec::from_iter(words).join(","), expected, "row {row}");
        }
    }
}
