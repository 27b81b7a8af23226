//! `GET /reckon/v1/node-requests`: what the pods on a node request at a moment, counted by the scheduler's own code.

use crate::compare::moment_or_now;
use crate::viewer::Viewer;
use apiserver::registry::read_at::{Moment, Place};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use eventstore::{PODS, Text};
use protocol::{NodeRequests, PodRequests, Requested};
use reconcilers::{CachedObject, NodeUse, Resources};
use seams::blocking;
use types::error::StatusError;

/// Pods that are read at once.
const CHUNK: usize = 8_192;

/// `?name=[&namespace=&at=]`
pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let (node, namespace) = (call.query.text("name"), call.query.text("namespace"));
    if node.is_empty() {
        return Err(StatusError::bad_request(
            "name is required, as in name=node-1",
        ));
    }
    viewer.require_collection(PODS, namespace).await?;
    let moment = moment_or_now(call, call.query.text("at")).await?;

    let sees_all = viewer.sees_collection(&PODS.into(), &Text::default());
    let searched = Some(namespace).filter(|it| !it.is_empty() && !sees_all);
    let bound = blocking(|| pods_on(&moment, node, searched))?;

    let (mut used, mut pods) = (NodeUse::default(), Vec::new());
    for cached in &bound {
        let Some(pod) = cached.pod().filter(|it| !it.finished()) else {
            continue;
        };
        used.add(pod);

        let key = &cached.object.key;
        let is_asked = namespace.is_empty() || key.namespace == namespace;
        if is_asked && viewer.sees_at(key, moment.revision()) {
            pods.push(PodRequests {
                key: key.into(),
                requested: requested(&pod.requests),
            });
        }
    }

    let answer = NodeRequests {
        revision: moment.revision(),
        total: sees_all.then(|| requested(&used.requested)),
        pods,
    };
    Ok(Reply::json(200, &answer))
}

/// Decodes only the pods that are bound to the node.
fn pods_on(
    moment: &Moment,
    node: &str,
    namespace: Option<&str>,
) -> Result<Vec<CachedObject>, StatusError> {
    if let (Moment::Now(view), None) = (moment, namespace) {
        let bound = view.pods_on(node.into(), Place::default());
        return Ok(bound.map(CachedObject::read).collect());
    }

    let mut pods = Vec::new();
    let mut after: Option<Place> = None;
    loop {
        let chunk = moment.chunk(PODS, namespace, after.as_ref(), CHUNK)?;
        let bound = chunk.objects.iter().filter(|it| it.node == node);
        pods.extend(bound.map(CachedObject::read));

        let Some(last) = chunk.objects.last().filter(|_| chunk.more) else {
            return Ok(pods);
        };
        after = Some((last.key.namespace.clone(), last.key.name.clone()));
    }
}

fn requested(amounts: &Resources) -> Requested {
    Requested {
        cpu: amounts.get("cpu") as f64 / 1000.0,
        memory: amounts.get("memory") as f64,
    }
}
