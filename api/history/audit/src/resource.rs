//! Resolves the resource that an audit request names, also if its CustomResourceDefinition has been deleted.
//!
//! `GET /reckon/v1/resource?resource=WORD[&at=]` does only that, for the command line and the console.

use super::viewer::Viewer;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use eventstore::Key;
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use protocol::Resource;
use types::error::StatusError;

pub(super) fn find<'a>(catalog: &'a Catalog, word: &str) -> Option<&'a Kind> {
    catalog.by_resource(word).or_else(|| catalog.by_word(word))
}

fn is_builtin(word: &str) -> bool {
    word.is_empty() || find(&Catalog::builtin(), word).is_some()
}

/// The request with a catalog of all history, if it names a resource that is not built in. The resource of a deleted
/// definition stays unknown to a caller who may not read it.
pub async fn with_custom_kinds(
    call: &RequestContext,
    viewer: &Viewer,
) -> Result<Option<RequestContext>, StatusError> {
    let break_on = call
        .query
        .text("breakOn")
        .split('/')
        .next()
        .unwrap_or_default();
    if is_builtin(call.query.text("resource")) && is_builtin(break_on) {
        return Ok(None);
    }
    let confirmed = call.replica().linearizable(call.deadline).await;
    confirmed.map_err(|error| unavailable(&error))?;
    let all = call.api.catalogs().with_deleted().map_err(past_error)?;
    let words = [call.query.text("resource"), break_on];
    let mut named = words.into_iter().filter_map(|word| find(&all, word));
    let knows_all = named.all(|kind| is_known(call, viewer, kind));
    let mut call = call.with(call.request());
    call.catalog = if knows_all {
        all
    } else {
        call.api.catalogs().current()
    };
    Ok(Some(call))
}

/// Whether the caller may learn that this kind exists or existed.
pub(super) fn is_known(call: &RequestContext, viewer: &Viewer, kind: &Kind) -> bool {
    let (resource, current) = (kind.resource(), call.api.catalogs().current());
    let namespace = kind.namespaced.then(|| call.query.text("namespace"));
    current.by_resource(&resource).is_some()
        || viewer.sees(&Key::new(resource, namespace.unwrap_or_default(), ""))
}

/// The kind that the query's `resource` named at a revision, in the version that kubectl chose then. A name that meant nothing then
/// has its last meaning.
pub(super) fn kind_at(
    call: &RequestContext,
    viewer: &Viewer,
    revision: Option<u64>,
) -> Result<Kind, StatusError> {
    let word = call.query.text("resource");
    let mut catalog = call.catalog.clone();
    if let Some(revision) = revision.filter(|_| !is_builtin(word)) {
        let then = call.api.catalogs().try_at(revision)?;
        if find(&then, word).is_some_and(|kind| is_known(call, viewer, kind)) {
            catalog = then;
        }
    }

    let kind = find(&catalog, word).ok_or_else(|| {
        let message = format!("no resource is or was called {word:?}");
        StatusError::new(404, "NotFound", message, serde_json::Value::Null)
    })?;
    let names_version = word.split('.').nth(1) == Some(kind.version());
    let preferred = catalog.preferred(kind).filter(|_| !names_version);
    Ok(preferred.unwrap_or(kind).clone())
}

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let at = call.query.text("at");
    let mut revision = None;
    if !at.is_empty() && !is_builtin(call.query.text("resource")) {
        let moment = Moment::named(call.replica(), at, call.deadline).await?;
        revision = Some(moment.revision());
    }

    let kind = kind_at(call, viewer, revision)?;
    let answer = Resource {
        group: kind.group.clone(),
        version: kind.version().to_owned(),
        plural: kind.plural.clone(),
        kind: kind.kind.clone(),
        namespaced: kind.namespaced,
    };
    Ok(Reply::json(200, &answer))
}
