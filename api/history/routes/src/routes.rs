//! The routes under `/reckon/v1/`, which the `reckon` command calls: history, why, events, status, verify, holds, backup and restore.

use crate::retention;
use crate::status::{self, SettingsStatus};
use apiserver::Routes;
use apiserver::filters::authorization::authorize;
use apiserver::filters::own_routes::{SECRET_HISTORY, namespace_of, own};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, with_backup_hint};
use archive::download;
use archive::{Recoverability, recovery_key};
use audit::viewer::Viewer;
use audit::{blame, changes, compare, effects, history, holds, resource, verify};
use futures::future::{BoxFuture, TryFutureExt};
use restore::live;
use restore::sandbox::{Findings, Sandbox, Trial, Untried};
use serde_json::Value;
use std::sync::{Arc, LazyLock};
use types::error::StatusError;

static OPENAPI: LazyLock<Value> = LazyLock::new(protocol::openapi::document);

/// Serves `/reckon/v1/…`, apart from the paths that other routes claim.
pub struct HistoryRoutes {
    pub archiving: archive::SharedStatus,
    pub recovery: Option<Arc<Recoverability>>,
    pub worlds: why::Worlds,
    /// Lists the certificates for the status.
    pub certificates: Box<dyn Fn() -> Vec<protocol::CertificateStatus> + Send + Sync>,
    pub settings: Box<dyn Fn() -> SettingsStatus + Send + Sync>,
}

impl Routes for HistoryRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &["/reckon/v1/"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(call, self).map_err(with_backup_hint))
    }
}

struct WhySandbox(why::Worlds);

impl Sandbox for WhySandbox {
    fn find_harm<'a>(
        &'a self,
        call: &'a RequestContext,
        viewer: &'a Viewer,
        trial: &'a Trial,
    ) -> BoxFuture<'a, Result<Findings, Untried>> {
        Box::pin(why::harm::find(call, viewer, &self.0, trial))
    }
}

async fn serve(call: &RequestContext, routes: &HistoryRoutes) -> Result<Reply, StatusError> {
    let path = call.info.path.trim_start_matches("/reckon/v1/");
    let recovery = routes.recovery.as_deref();
    let keeper = recovery.map(|it| &*it.keeper);
    let sandbox = || Arc::new(WhySandbox(routes.worlds.clone()));
    match path.split_once('/') {
        None if path == "recovery-key" => return recovery_key::route::serve(call, keeper).await,
        None if path == "clock" => return crate::clock::serve(call).await,
        None if path == "retention" => return retention::route::serve(call).await,
        None if path == "holds" => return holds::serve(call, None).await,
        None if path == "restore" => return live::serve(call, false, sandbox()).await,
        Some(("restore", "upload")) => return live::serve(call, true, sandbox()).await,
        Some(("holds", name)) => return holds::serve(call, Some(name)).await,
        _ => {}
    }
    if call.info.verb != "get" {
        return Err(StatusError::method_not_allowed());
    }
    if let Some(("backup", what)) = path.split_once('/') {
        return download::serve(call, what, keeper).await;
    }
    match path {
        "openapi.json" => return Ok(Reply::json(200, &*OPENAPI)),
        "status" => {
            let (certificates, settings) = ((routes.certificates)(), (routes.settings)());
            return status::serve(call, &routes.archiving, recovery, certificates, settings);
        }
        "usage" => return retention::usage::serve(call).await,
        "verify" => return verify::serve(call).await,
        "revision" => return history::revision(call).await,
        _ => {}
    }
    let viewer = Viewer::of(call).await?;
    if call.query.flag("showSecrets") {
        let values = own("get", SECRET_HISTORY, namespace_of(&call.query));
        authorize(&call.api, &call.user, &values).await?;
    }
    loop {
        let reply = read(call, &viewer, path, &routes.worlds).await;
        // A replay runs on, and has confirmed its rights before it started.
        if (path == "replay" && reply.is_ok()) || !viewer.confirm().await {
            return reply;
        }
    }
}

/// The routes that show objects.
async fn read(
    call: &RequestContext,
    viewer: &Viewer,
    path: &str,
    worlds: &why::Worlds,
) -> Result<Reply, StatusError> {
    let with_custom_kinds = resource::with_custom_kinds(call, viewer).await?;
    let call = with_custom_kinds.as_ref().unwrap_or(call);
    match path {
        "history" => history::serve(call, viewer).await,
        "changes" => changes::serve(call, viewer).await,
        "objects" => audit::objects::serve(call, viewer),
        "yaml" => audit::yaml::serve(call, viewer).await,
        "node-requests" => audit::node_requests::serve(call, viewer).await,
        "events" => history::events(call, viewer).await,
        "why" => why::serve(call, viewer, worlds).await,
        "faults" => why::diagnose::faults(call, viewer, worlds).await,
        "health" => why::health::bands::serve(call, viewer).await,
        "rights" => audit::rights::serve(call, viewer).await,
        "holders" => audit::holders::serve(call, viewer).await,
        "effects" => effects::serve(call, viewer).await,
        "diff" => compare::serve(call, viewer).await,
        "blame" => blame::serve(call, viewer).await,
        "replay" => replay::route::serve(call, viewer).await,
        "resource" => resource::serve(call, viewer).await,
        _ => Err(StatusError::no_such_path()),
    }
}
