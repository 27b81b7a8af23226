//! Reading the past: any read as of any moment (`/at/…`), what happened to an object, and why.
//!
//! `GET /reckon/v1/history|why|events|status|verify`, JSON, for `reckon` itself; `holds` keeps history from being pruned, `restore`
//! writes the past forward. What is before the horizon is refused, never answered wrong.

mod backup;
mod desired;
mod diff;
mod exchange;
mod forward;
mod history;
mod holds;
mod item;
mod owners;
pub(crate) mod reborn;
pub mod restore;
mod resume;
pub mod verify;
mod why;

pub use history::of_key as history_of;

use crate::archive;
use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use eventstore::Key;
use futures::future::BoxFuture;
use kinds::error::StatusError;
use kinds::kind::Kind;
use serde_json::json;

/// An archive that is behind by so much is late, though nothing has failed.
const LATE_S: u64 = 30;

/// Serves `/reckon/v1/…`, apart from the paths that other routes claim.
pub struct HistoryRoutes {
    pub archiving: archive::Shown,
}

impl Routes for HistoryRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &["/reckon/v1/"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(call, &self.archiving))
    }
}

async fn serve(call: &RequestContext, archiving: &archive::Shown) -> Result<Reply, StatusError> {
    let path = call.info.path.trim_start_matches("/reckon/v1/");
    match path.split_once('/') {
        None if path == "holds" => return holds::serve(call, None).await,
        None if path == "restore" => return restore::serve(call).await,
        Some(("holds", name)) => return holds::serve(call, Some(name)).await,
        _ => {}
    }
    if call.info.verb != "get" {
        return Err(StatusError::method_not_allowed());
    }
    if let Some(("backup", what)) = path.split_once('/') {
        return backup::serve(call, what).await;
    }
    match path {
        "history" => history::serve(call).await,
        "events" => history::events(call).await,
        "why" => why::serve(call).await,
        "status" => status(call, archiving),
        "verify" => verify::serve(call).await,
        _ => Err(StatusError::no_such_path()),
    }
}

/// This server's own state, as it stands: it answers though no leader is known.
fn status(call: &RequestContext, archiving: &archive::Shown) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let mut status = serde_json::to_value(replica.status())
        .map_err(|error| StatusError::internal(&error.to_string()))?;
    status["clock"] = json!(replica.now().milli());
    let view = replica.view();
    status["horizon"] = json!(view.retention.horizon());
    let horizons = view.retention.resources();
    status["horizons"] = horizons
        .map(|(resource, at)| (resource.to_string(), json!(at)))
        .collect();
    status["level"] = json!(view.level);
    status["cluster"] = json!(view.cluster);
    if let Some(archive) = archive::shown(replica, archiving) {
        let why = match &archive.error {
            Some(error) => Some(error.as_str()),
            None if archive.lag_s >= LATE_S => Some("what was begun does not come to an end"),
            None => None,
        };
        if let (Some(why), Some(warnings)) = (why, status["warnings"].as_array_mut()) {
            let late = match archive.revision {
                Some(_) if archive.lag_s == 0 => "the archive can't be used".to_owned(),
                Some(_) => format!("history is not archived since {} s", archive.lag_s),
                None => "it is not known how far history is archived".to_owned(),
            };
            warnings.push(json!(format!("{late}: {why}")));
        }
        status["archive"] = json!(archive);
    }
    Ok(Reply::json(200, &status))
}

/// The object that `resource`, `namespace` and `name` of the query name.
fn named(call: &RequestContext) -> Result<(&Kind, Key), StatusError> {
    let resource = call.query.text("resource");
    let name = call.query.text("name");
    let kind = call
        .catalog
        .by_resource(resource)
        .or_else(|| call.catalog.by_word(resource))
        .ok_or_else(|| {
            StatusError::bad_request(format!(
                "resource {resource:?} is not known; name it as in apps/deployments"
            ))
        })?;
    if name.is_empty() {
        return Err(StatusError::bad_request(
            "name an object: resource=apps/deployments&namespace=default&name=web",
        ));
    }
    let namespace = match call.query.text("namespace") {
        _ if !kind.namespaced => "",
        "" => "default",
        namespace => namespace,
    };
    Ok((kind, Key::new(kind.resource(), namespace, name)))
}

/// Refuses to say that nothing ever happened to an object where history does not reach back to the first event.
fn before_horizon(call: &RequestContext, key: &Key) -> Result<(), StatusError> {
    match call.replica().view().retention.horizon_of(&key.resource) {
        0 => Ok(()),
        horizon => Err(StatusError::expired(format!(
            "whatever happened to it lies before the horizon {horizon}"
        ))),
    }
}

/// A number of the query that is no sign and no fraction.
fn number(call: &RequestContext, name: &str) -> Result<Option<u64>, StatusError> {
    match call.query.text(name) {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| {
            StatusError::bad_request(format!("{name} must be a number, and is {text:?}"))
        }),
    }
}
