//! The API of one server: from an HTTP request to its handler, and back to a response.
//!
//! `exchange` has the stages that every request passes: parse and authenticate ▸ authorize ▸ read the body ▸ wait for a turn ▸ finish
//! and audit. This file runs them in order, and chooses the handler in between.

mod exchange;

use crate::aggregator::Aggregator;
use crate::catalogs::Catalogs;
use crate::filters::actor::actor;
use crate::filters::{authorization, mirror, past};
use crate::flow_control::FlowControl;
use crate::handlers::atomic_apply::AtomicApply;
use crate::handlers::{
    aggregated, component_status, connect, create, delete, delete_collection, discovery, health,
    log, patch, read, resource_metrics, subresources, update, virtual_kinds, watch,
};
use crate::history_memory::{self, HistoryAccount};
use crate::memory::ServerMemory;
use crate::metrics::Metrics;
use crate::node_streams::NodeStreams;
use crate::registry::Registry;
use crate::registry::read_at::Moment;
use crate::request::headers::text;
use crate::request::request_info::{RequestInfo, ResourcePath};
use crate::request::{Caller, RequestContext, Target};
use crate::request_catalog;
use crate::response::{Body, Reply, errors};
use crate::routes::{self, Routes};
use crate::state::{ApiState, ReadinessCheck, Security, Settings};
use eventstore_disk::ReadBudget;
pub use exchange::LongRunning;
use exchange::{Content, Exchange, Progress};
use futures::future::BoxFuture;
use http::{Request, Response};
use kinds::catalog::Catalog;
use kinds::kind::{ALL_VERBS, Subresource};
use prometheus_client::collector::Collector;
use replica::AUDIT_ID;
use std::ops::Deref;
use std::sync::Arc;
use tracing::Instrument;
use types::access::Decision;
use types::error::StatusError;

/// A client may choose its audit id.
const MAX_LOGGED_ID_BYTES: usize = 128;

/// The API of one server. Cheap to clone.
// `dyn` keeps the compiler from proving that each field is `Send`, for every future that holds this.
#[derive(Clone)]
pub struct Api(Arc<dyn Deref<Target = Inner> + Send + Sync>);

struct Inner {
    state: Arc<ApiState>,
    flow_control: FlowControl,
    memory: Arc<ServerMemory>,
    history_memory: shares::Pool,
    routes: Vec<Box<dyn Routes>>,
}

/// What the packages above add to the API.
pub struct Extensions {
    pub node_streams: Arc<dyn NodeStreams>,
    pub routes: Vec<Box<dyn Routes>>,
    /// It changes with the cluster's settings.
    pub security: tokio::sync::watch::Receiver<Arc<Security>>,
    pub readiness: Vec<ReadinessCheck>,
    /// Read for each request to `/metrics`.
    pub collectors: Vec<Box<dyn Collector>>,
}

impl Api {
    pub fn new(registry: Registry, settings: Settings, extensions: Extensions) -> Self {
        let mut collectors = extensions.collectors;
        collectors.push(extensions.security.borrow().audit.collector());
        collectors.push(Box::new(registry.webhook_metrics().clone()));
        let state = Arc::new(ApiState {
            aggregator: Aggregator::new(registry.clone()),
            registry,
            settings,
            node_streams: extensions.node_streams,
            readiness: extensions.readiness,
            security: extensions.security,
            metrics: Metrics::new(collectors),
            watch_cache: Arc::default(),
            pod_rows: Default::default(),
        });

        // Weak, because the state holds the registry.
        let api = Arc::downgrade(&state);
        state
            .registry
            .set_authorizer(Arc::new(move |user, asked| match api.upgrade() {
                Some(api) => authorization::decide_now(&api, user, asked),
                None => Decision::Error("the server is stopping".to_owned()),
            }));

        let mut routes = extensions.routes;
        routes.push(Box::new(AtomicApply));
        let flow_control = FlowControl::new(&state.replica().view());
        Self(Arc::new(Box::new(Inner {
            state,
            flow_control,
            memory: ServerMemory::new(),
            history_memory: shares::Pool::new(history_memory::MAX_BYTES),
            routes,
        })))
    }

    pub fn state(&self) -> &ApiState {
        &self.0.state
    }

    pub fn weak_state(&self) -> std::sync::Weak<ApiState> {
        Arc::downgrade(&self.0.state)
    }

    /// Whether `/livez` would pass.
    pub async fn is_live(&self) -> bool {
        health::is_live(self.state()).await
    }

    /// The first fault that `/readyz` would report.
    pub async fn unready(&self) -> Option<String> {
        health::readiness(self.state())
            .await
            .into_iter()
            .find_map(|(_, fault)| fault)
    }

    pub fn registry(&self) -> &Registry {
        self.0.state.registry()
    }

    pub fn aggregator(&self) -> &Aggregator {
        self.0.state.aggregator()
    }

    pub fn catalogs(&self) -> &Catalogs {
        self.0.state.catalogs()
    }

    /// Answers one request. Never fails: what goes wrong is a `Status`.
    pub fn handle(
        &self,
        request: Request<Body>,
        caller: Caller,
    ) -> BoxFuture<'static, Response<Body>> {
        let mut audit_id = text(request.headers(), AUDIT_ID);
        let unauthenticated = actor(None, request.headers(), &caller);
        let opened = self
            .state()
            .replica()
            .request_with_audit_id(&audit_id, unauthenticated);
        if audit_id.is_empty() {
            audit_id = opened.audit_id.to_string();
        }

        // At the level of errors, so that the request's lines have the id at every --log-level.
        let logged_id = &audit_id[..audit_id.floor_char_boundary(MAX_LOGGED_ID_BYTES)];
        let span = tracing::error_span!("request", audit_id = logged_id);
        Box::pin(
            self.clone()
                .respond(request, caller, opened, audit_id)
                .instrument(span),
        )
    }

    async fn respond(
        self,
        request: Request<Body>,
        caller: Caller,
        opened: replica::Request,
        audit_id: String,
    ) -> Response<Body> {
        let (state, flow_control) = (&self.0.state, &self.0.flow_control);
        let (parts, mut body) = request.into_parts();
        let (exchange, query) =
            Exchange::authenticate(state, &self.0.memory, parts, caller, audit_id).await;

        let mut progress = Progress::default();
        let record = exchange.observed(&progress).received();
        let admitted = exchange.admit(flow_control, query, opened, &mut body, &mut progress);

        let mut response = match admitted.await {
            Err(error) => {
                if let Some(routes) = routes::find(&self.0.routes, exchange.path()) {
                    routes.note_refusal(exchange.path());
                }
                exchange.discard(body, &mut progress).await;
                exchange.finish(record, &progress, Err(error))
            }
            Ok(admitted) => {
                let _counted = exchange.count_in_flight();
                let respond = async {
                    let answer = self.serve(admitted.call, admitted.content, exchange.is_read());
                    let answer = answer.await;
                    exchange.finish(record, &progress, answer)
                };
                flow_control.run(admitted.turn, Box::pin(respond)).await
            }
        };

        response.headers_mut().extend(progress.headers);
        exchange.log(&response);
        response
    }

    async fn serve(
        &self,
        call: RequestContext,
        content: Content,
        is_read: bool,
    ) -> Result<Reply, StatusError> {
        match content {
            Content::Read => self.route_within_budget(call, is_read).await,
            Content::Proxied { request, service } => {
                Box::pin(aggregated::serve(&call, &service, *request)).await
            }
            Content::Upgraded(request) if call.info.connects() => {
                Box::pin(connect::serve(&call, *request)).await
            }
            Content::Upgraded(request) => Box::pin(log::websocket::serve(&call, *request)).await,
        }
    }

    async fn route_within_budget(
        &self,
        call: RequestContext,
        is_read: bool,
    ) -> Result<Reply, StatusError> {
        let is_administrator = crate::authorizers::baseline::is_master(&call.user);
        let account = HistoryAccount::new(
            &self.0.history_memory,
            call.user.share_holder(),
            is_administrator,
        );

        // An object's write reads only its own event, and must not fail after it has taken effect.
        let budget = if !is_read && call.info.resource.is_some() && call.info.at.is_none() {
            ReadBudget::default()
        } else {
            ReadBudget::new(account.clone())
        };

        let answer = budget.scope(Box::pin(self.route(call))).await;
        match account.refusal() {
            // An answer that lacks what could not be read would look complete.
            Some(refusal) if is_read => Err(errors::over_budget(refusal)),
            _ => answer,
        }
    }

    async fn route(&self, mut call: RequestContext) -> Result<Reply, StatusError> {
        let moment = match call.info.at.clone() {
            None => None,
            Some(_) if call.info.verb == "watch" => {
                return Err(StatusError::bad_request(
                    "watch is not supported under /at/; remove the prefix and set resourceVersion to watch from a revision",
                ));
            }
            Some(_)
                if !matches!(call.info.verb, "get" | "list" | "head" | "options")
                    && !is_access_review(&call.info) =>
            {
                let mut error = StatusError::method_not_allowed();
                error.message = "/at/ is read-only; only get and list are supported".into();
                return Err(error);
            }
            Some(_) if call.info.is_discovery() && !past::may_discover(&call).await => None,
            Some(at) => match read::moment_of_path(&call, &at).await {
                Ok(moment) => Some(moment),
                // kubectl drops the message of a failed discovery request. With the current catalog it goes on to ask for
                // objects, and prints that request's error.
                Err(error) if call.info.is_discovery() && matches!(error.code, 400 | 410 | 504) => {
                    None
                }
                Err(error) => return Err(errors::with_backup_hint(error)),
            },
        };

        call.catalog = request_catalog::for_request(&call, moment.as_ref()).await?;
        let call = &call;
        if call.registry().is_mirror() {
            mirror::check_read(call, moment.as_ref())?;
        }

        match call.info.resource.clone() {
            Some(path) => resource(call, path, moment)
                .await
                .map_err(|error| match call.info.at {
                    Some(_) => errors::with_backup_hint(error),
                    None => error,
                }),
            None => match routes::find(&self.0.routes, &call.info.path) {
                Some(routes) => routes.serve(call).await,
                None => discovery::serve(call).await,
            },
        }
    }
}

async fn resource(
    call: &RequestContext,
    path: ResourcePath,
    moment: Option<Moment>,
) -> Result<Reply, StatusError> {
    if let Some(kind) = call
        .catalog
        .virtual_by_plural(&path.group, &path.version, &path.resource)
    {
        return virtual_kinds::serve(call, kind, &path, moment.as_ref()).await;
    }
    let Some(kind) = call
        .catalog
        .by_plural(&path.group, &path.version, &path.resource)
    else {
        if resource_metrics::is_for(&call.catalog, &path.group) {
            return Box::pin(resource_metrics::serve(call, &path)).await;
        }
        return discovery::unknown(call, &path);
    };

    // A Namespace is authorized in the namespace of its own name, and in no other.
    let is_namespace = path.resource == "namespaces" && path.name == path.namespace;
    if path.too_long || (!kind.namespaced && !path.namespace.is_empty() && !is_namespace) {
        return Err(StatusError::no_such_path());
    }

    let namespace = if kind.namespaced {
        path.namespace
    } else {
        String::new()
    };
    let deadline = (call.info.verb != "watch").then_some(call.deadline);
    let target = Target {
        kind: call.registry().converting(
            kind,
            deadline,
            moment.is_some() || call.registry().is_mirror(),
        ),
        namespace,
        name: path.name,
    };
    if let Some(moment) = &moment {
        past::check_at(call, &target, moment.revision()).await?;
    }

    if !path.subresource.is_empty() {
        let found = kind
            .subresources()
            .iter()
            .copied()
            .find(|subresource: &Subresource| subresource.name() == path.subresource);
        let subresource = found.ok_or_else(StatusError::no_such_path)?;
        return subresources::serve(call, &target, subresource, moment).await;
    }

    let across = kind.namespaced && target.namespace.is_empty();
    match call.info.verb {
        verb if ALL_VERBS.contains(&verb) && !kind.allows(verb) => {
            Err(StatusError::method_not_allowed())
        }
        _ if component_status::is_for(kind) => component_status::serve(call, &target).await,
        "list" => read::list(call, &target, moment).await,
        "watch" => watch::serve(call, &target).await,
        // The remaining verbs name or create one object, which needs a namespace.
        _ if across && (!target.name.is_empty() || call.info.verb != "deletecollection") => {
            Err(if target.name.is_empty() {
                StatusError::method_not_allowed()
            } else {
                StatusError::no_such_path()
            })
        }
        "get" => read::get(call, &target, moment).await,
        "create" if target.name.is_empty() => create::serve(call, &target).await,
        "update" if !target.name.is_empty() => update::serve(call, &target).await,
        "patch" if !target.name.is_empty() => patch::serve(call, &target).await,
        "delete" => delete::serve(call, &target).await,
        "deletecollection" if !across => delete_collection::serve(call, &target).await,
        _ => Err(StatusError::method_not_allowed()),
    }
}

fn is_access_review(info: &RequestInfo) -> bool {
    info.resource.as_ref().is_some_and(|path| {
        path.group == "authorization.k8s.io"
            && Catalog::builtin()
                .virtual_by_plural(&path.group, &path.version, &path.resource)
                .is_some()
    })
}
