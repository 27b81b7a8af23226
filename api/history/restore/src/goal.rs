//! Turns a request into the state that a restore works towards: a moment of history, uploaded objects, or the present without the
//! changes that an undo selects.

use super::request::check_exists;
use super::rights::Rights;
use super::selection;
use super::upload;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use audit::stored_history;
use eventstore::{Key, View};
use kinds::catalog::Catalog;
use protocol::RestoreRequest;
use restore_rules::Goal;
use restore_rules::confirmation::withdraw_outdated_answers;
use restore_rules::definitions::RestoreCatalog;
use restore_rules::scope::Scope;
use restore_rules::select::Selector;
use restore_rules::select::undo::Undo;
use seams::blocking;
use std::collections::BTreeSet;
use types::error::StatusError;

/// `is_upload`: the past objects come with the request, not from this cluster's history.
pub(super) async fn of(
    call: &RequestContext,
    rights: &Rights,
    request: &mut RestoreRequest,
    is_upload: bool,
    view: &View,
) -> Result<Goal, StatusError> {
    let store = call.replica().store();
    let reader = &stored_history::reader(call, &rights.viewer);
    loop {
        blocking(|| withdraw_outdated_answers(request, reader, rights))?;
        if !rights.viewer.confirm().await {
            break;
        }
    }

    let catalogs = call.api.catalogs();
    let mut catalog = RestoreCatalog::new(catalogs.base(), catalogs.definitions());
    let (mut past, source) = match blocking(|| upload::take(request, is_upload, &call.catalog))? {
        Some((uploaded, source)) => (Moment::now(uploaded), Some(source)),
        None => (moment(call, request, view).await?, None),
    };
    let at = past.revision();
    let undo = match &request.undo {
        Some(selection) => {
            let selector = selection::selector(
                call,
                &rights.viewer,
                selection,
                request.namespace.as_deref(),
            )?;
            loop {
                let undo =
                    blocking(|| Undo::new(reader, &mut catalog, rights, request, &selector, at));
                if !rights.viewer.confirm().await {
                    break Some(undo?);
                }
            }
        }
        None => None,
    };
    if let Some(undo) = &undo {
        past = Moment::at(store, undo.since)?;
    }
    let (read, past) = (
        past.clone(),
        match past {
            Moment::Now(view) => past::Moment::now(view),
            Moment::Past { revision, .. } => past::Moment::at(reader, revision),
        },
    );
    let known = blocking(|| catalog.build(&past, view, None))?;
    authorize(rights, request, &known).await?;
    if let Some(namespace) = request
        .namespace
        .as_deref()
        .filter(|_| !is_upload && undo.is_none())
    {
        rights
            .viewer
            .require_moment(&Key::namespace_object(namespace), at)?;
    }
    let scope = Scope::new(&known, request)?;
    let unserved = match &read {
        Moment::Now(uploaded) if is_upload => {
            upload::check_scope(&scope, uploaded, &known)?;
            upload::unserved(uploaded, &scope, &known)
        }
        _ => Vec::new(),
    };
    // A restore that is being resumed may have deleted the object already.
    if request.id.is_none() && undo.is_none() {
        check_exists(&scope, &past, view)?;
    }
    let is_foreign = source
        .as_ref()
        .is_some_and(|source| source.cluster != view.cluster);
    let since = if is_foreign { 0 } else { past.revision() };
    Ok(Goal {
        is_mirror: call.registry().is_mirror(),
        at,
        since,
        past,
        selector: Selector::new(scope, catalog, undo),
        source,
        unserved,
    })
}

async fn moment(
    call: &RequestContext,
    request: &RestoreRequest,
    view: &View,
) -> Result<Moment, StatusError> {
    let store = call.replica().store();
    match request.before {
        Some(revision) => {
            store.not_lost(revision).map_err(past_error)?;
            match store.recorded_at(revision).map_err(past_error)? {
                Some(event) if event.envelope.first > 1 => {
                    Moment::at(store, event.envelope.first - 1)
                }
                _ => Err(StatusError::bad_request(format!(
                    "before must be a revision from 2 to {}, not {revision}",
                    view.revision
                ))),
            }
        }
        None if request.at.is_empty() => Ok(Moment::now(view.clone())),
        None => Moment::named(call.replica(), &request.at, call.deadline).await,
    }
}

/// It precedes the check that a resource is known, because only the past may have it.
async fn authorize(
    rights: &Rights,
    request: &RestoreRequest,
    catalog: &Catalog,
) -> Result<(), StatusError> {
    let reverted = BTreeSet::from_iter(request.revert.iter().map(Key::from));
    for namespace in BTreeSet::from_iter(reverted.iter().map(past::namespace_of)) {
        rights.check_namespace(namespace).await?;
    }
    for key in &reverted {
        rights.viewer.require(key).await?;
    }
    for target in &request.include {
        let is_namespaced = catalog
            .by_resource(&target.resource)
            .is_none_or(|kind| kind.namespaced);
        let namespace = request
            .namespace
            .as_deref()
            .filter(|_| is_namespaced)
            .unwrap_or_default();
        rights.check_namespace(namespace).await?;
        match target
            .name
            .as_deref()
            .filter(|_| request.include.len() == 1)
        {
            Some(name) => {
                rights
                    .viewer
                    .require(&Key::new(target.resource.as_str(), namespace, name))
                    .await?
            }
            None => {
                rights
                    .viewer
                    .require_collection(&target.resource, namespace)
                    .await?
            }
        }
    }
    Ok(())
}
