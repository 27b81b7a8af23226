//! Resolves the resource that an audit request names, also if its CustomResourceDefinition has been deleted.
//!
//! `GET /reckon/v1/resource?resource=WORD` does only that, for the command line.

use super::viewer::Viewer;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use eventstore::Key;
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use protocol::Resource;
use types::error::StatusError;

fn find<'a>(catalog: &'a Catalog, word: &str) -> Option<&'a Kind> {
    catalog.by_resource(word).or_else(|| catalog.by_word(word))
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
    let is_builtin = |word: &str| word.is_empty() || find(&Catalog::builtin(), word).is_some();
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

pub fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let word = call.query.text("resource");
    let kind = find(&call.catalog, word).ok_or_else(|| {
        let message = format!("no resource is or was called {word:?}");
        StatusError::new(404, "NotFound", message, serde_json::Value::Null)
    })?;
    let served = kind.all_versions().find(Kind::is_served);
    let version = served
        .as_ref()
        .filter(|_| !kind.is_served())
        .unwrap_or(kind)
        .version();
    let answer = Resource {
        group: kind.group.clone(),
        version: version.to_owned(),
        plural: kind.plural.clone(),
        kind: kind.kind.clone(),
        namespaced: kind.namespaced,
    };
    Ok(Reply::json(200, &answer))
}
