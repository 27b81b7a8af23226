//! Chooses a request's catalog.
//!
//! A request that depends on CustomResourceDefinitions first waits for all that any server has acknowledged. Otherwise a lagging server
//! would answer 404 for an established resource, or prune a field that a newer schema has. Built-in resources wait for nothing.

use crate::errors::unavailable;
use crate::registry::read_at::Moment;
use crate::request::RequestContext;
use crate::request::request_info::ResourcePath;
use kinds::catalog::Catalog;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;

/// How long discovery waits for a majority, before it answers from this server's state.
const DISCOVERY_WAIT: Duration = Duration::from_secs(1);

pub(crate) async fn for_request(
    call: &RequestContext,
    moment: Option<&Moment>,
) -> Result<Arc<Catalog>, StatusError> {
    let path = call.info.resource.as_ref();
    let mut parts = call.info.path.split('/').skip(1);
    let (root, group) = (parts.next(), parts.next().unwrap_or_default());
    let is_custom = match path {
        Some(path) => path.group.contains('.') && !serves(&Catalog::builtin(), path),
        None => {
            root == Some("openapi")
                || (root == Some("apis") && (group.is_empty() || group.contains('.')))
        }
    };
    let catalogs = call.api.catalogs();
    match (moment, path) {
        _ if !is_custom => Ok(call.catalog.clone()),
        (Some(moment), None) => Ok(catalogs.at(moment.revision())),
        (Some(moment), Some(_)) => catalogs.try_at(moment.revision()),
        (None, None) => for_discovery(call, (root == Some("apis")).then_some(group)).await,
        (None, Some(path)) => for_custom_resource(call, path).await,
    }
}

fn serves(catalog: &Catalog, path: &ResourcePath) -> bool {
    let (group, version, plural) = (&path.group, &path.version, &path.resource);
    catalog.by_plural(group, version, plural).is_some()
        || catalog.virtual_by_plural(group, version, plural).is_some()
}

async fn for_discovery(
    call: &RequestContext,
    group: Option<&str>,
) -> Result<Arc<Catalog>, StatusError> {
    let deadline = call.deadline.min(Instant::now() + DISCOVERY_WAIT);
    let confirmed = call.replica().linearizable(deadline).await;
    let catalog = call.api.catalogs().refreshed();
    let is_unknown = |group: &str| !group.is_empty() && catalog.discovery().group(group).is_none();
    match confirmed {
        Err(error) if group.is_some_and(is_unknown) => Err(unavailable(&error)),
        _ => Ok(catalog),
    }
}

async fn for_custom_resource(
    call: &RequestContext,
    path: &ResourcePath,
) -> Result<Arc<Catalog>, StatusError> {
    let catalogs = call.api.catalogs();
    // This read accepts any state, and so works without a majority.
    if matches!(call.info.verb, "get" | "list" | "watch")
        && call.query.text("resourceVersion") == "0"
    {
        let catalog = catalogs.refreshed();
        if serves(&catalog, path) {
            return Ok(catalog);
        }
    }
    let confirmed = call.replica().linearizable(call.deadline).await;
    confirmed.map_err(|error| unavailable(&error))?;
    let catalog = catalogs.refreshed();
    let name = format!("{}.{}", path.resource, path.group);
    match catalogs.definitions().failure(&name) {
        None => Ok(catalog),
        Some(why) => Err(StatusError::internal(&format!(
            "the CustomResourceDefinition {name} cannot be served: {why}"
        ))),
    }
}
