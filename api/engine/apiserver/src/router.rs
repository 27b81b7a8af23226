//! From an HTTP request to its response: parse the path, authenticate, authorize, read the body, wait for a turn, call the handler, and audit.

use crate::aggregator::Aggregator;
use crate::catalogs::Catalogs;
use crate::filters::actor::actor;
use crate::filters::audit::Observed;
use crate::filters::authentication;
use crate::filters::authorization;
use crate::filters::requester::{Annotations, ApiRequester, Waits, Warnings};
use crate::filters::{measure, mirror, own_routes, past};
use crate::flow_control::FlowControl;
use crate::handlers::atomic_apply::AtomicApply;
use crate::handlers::{
    aggregated, component_status, connect, create, delete, delete_collection, discovery, health,
    log, patch, read, resource_metrics, subresources, update, virtual_kinds, watch,
};
use crate::history_memory::{self, HistoryAccount};
use crate::memory::ServerMemory;
use crate::metrics::Metrics;
use crate::metrics::requests::Answer;
use crate::node_streams::NodeStreams;
use crate::registry::Registry;
use crate::registry::read_at::Moment;
use crate::request::headers::text;
use crate::request::limits::{deadline, drain, read_body};
use crate::request::request_info::{RequestInfo, ResourcePath};
use crate::request::{Caller, OnAuthenticated, Query, RequestContext, Target, facts};
use crate::request_catalog;
use crate::response::{self, Body, Reply, errors, pretty};
use crate::routes::{self, Routes};
use crate::state::{ApiState, ReadinessCheck, Security, Settings};
use bytes::Bytes;
use eventstore_disk::ReadBudget;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, Version, header};
use kinds::catalog::Catalog;
use kinds::kind::{ALL_VERBS, Kind, Subresource};
use prometheus_client::collector::Collector;
use replica::AUDIT_ID;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use tokio::time::Instant;
use tracing::Instrument;
use types::access::Decision;
use types::error::StatusError;

/// A client may choose its audit id.
const MAX_LOGGED_ID_BYTES: usize = 128;

/// The API of one server. Cheap to clone.
// `dyn` keeps the compiler from proving that each field is `Send`, for every future that holds this.
#[derive(Clone)]
pub struct Api(Arc<dyn Deref<Target = Inner> + Send + Sync>);

/// Marks a response that a stopping server does not wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LongRunning {
    /// May end after any event, because clients resume it.
    Watch,
    /// A log or a connection to a pod, which must not look complete when it is cut.
    Stream,
}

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
    pub security: Security,
    pub readiness: Vec<ReadinessCheck>,
    /// Read for each request to `/metrics`.
    pub collectors: Vec<Box<dyn Collector>>,
}

impl Api {
    pub fn new(registry: Registry, settings: Settings, extensions: Extensions) -> Self {
        let mut collectors = extensions.collectors;
        collectors.push(extensions.security.audit.collector());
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
        mut opened: replica::Request,
        audit_id: String,
    ) -> Response<Body> {
        let state = &self.0.state;
        let started = Instant::now();
        let (mut parts, mut body) = request.into_parts();
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let info = RequestInfo::read(&parts.method, parts.uri.path(), &query);
        let gzip = text(&parts.headers, header::ACCEPT_ENCODING)
            .split(',')
            .any(|one| one.trim().starts_with("gzip"));
        let accept = text(&parts.headers, header::ACCEPT);
        let user_agent = text(&parts.headers, header::USER_AGENT);
        let pretty = pretty::asked(&query, &accept, &user_agent);
        let attributes = own_routes::access(parts.method.as_str(), &info, &query)
            .unwrap_or_else(|| authorization::access_of(&info));
        let identity =
            authentication::identify(state, &caller, &mut parts.headers, &info, &attributes).await;
        OnAuthenticated::notify(&parts.extensions, identity.authenticated.as_ref());
        let user = &identity.user;
        let memory = self.0.memory.for_request(user.as_ref().ok());
        let annotations = Annotations::default();
        let warnings = Warnings::default();
        let (waits, is_dry_run, is_refused) = (
            Waits::default(),
            query.text("dryRun") == "All",
            OnceLock::new(),
        );
        if let Some(ends_s) = caller.credential.as_ref().and_then(|it| it.ends_s) {
            state
                .metrics
                .standard
                .certificate_lifetimes
                .observe((ends_s - state.replica().now().s()) as f64);
        }
        opened.actor = actor(user.as_ref().ok(), &parts.headers, &caller);
        opened.cause.facts = facts::of(&parts, &query, identity.authenticated.as_ref()).into();
        let catalog = state.catalogs().current();
        let (flow_control, mut flow_headers) = (&self.0.flow_control, HeaderMap::new());
        let observed = Observed {
            api: state,
            parts: &parts,
            info: &info,
            access: &attributes,
            caller: &caller,
            audit_id: &audit_id,
            started,
            identity: &identity,
            annotations: &annotations,
            decision: OnceLock::new(),
            body: OnceLock::new(),
        };
        let record = observed.received();
        let admission = async {
            let user = user.clone()?;
            let decision = past::decide_request(state, &user, &info, &attributes).await;
            let decision = observed.decision.get_or_init(|| decision);
            if !decision.is_allowed() {
                return Err(authorization::forbidden(&user, &attributes, decision));
            }
            if let Some(why) = state.replica().refusal()
                && !info.is_about_the_server()
            {
                return Err(match state.replica().fenced() {
                    Some(_) => errors::fenced(&why),
                    None => StatusError::service_unavailable(&*why),
                });
            }
            if state.registry.is_mirror() {
                mirror::check(&info)?;
            }
            let deadline = deadline(&info, &query, started)?;
            let service = aggregated::service_of(state, &catalog, &info).await;
            let upgrades = info.connects() || log::websocket::is_asked(&info, &parts.headers);
            let (body, unread) = match upgrades || service.is_some() {
                true => (
                    Bytes::new(),
                    Some(Request::from_parts(
                        parts.clone(),
                        std::mem::take(&mut body),
                    )),
                ),
                false => (
                    read_body(&parts.method, &info.path, &mut body, &memory, deadline).await?,
                    None,
                ),
            };
            observed.body.get_or_init(|| body.clone());
            let call = RequestContext {
                address: caller.address.ip(),
                api: state.clone(),
                catalog: catalog.clone(),
                info: info.clone(),
                query,
                headers: parts.headers.clone(),
                body,
                requester: Arc::new(ApiRequester {
                    api: state.clone(),
                    user: user.clone(),
                    annotations: annotations.clone(),
                    questions: Default::default(),
                    warnings: warnings.clone(),
                    waits: waits.clone(),
                    memory: memory.clone(),
                }),
                user,
                request: std::sync::Mutex::new(opened),
                deadline,
            };
            let admitted = flow_control.admit(&call, &attributes, &memory, &mut flow_headers);
            let (queued, admitted) = (Instant::now(), admitted.await);
            waits.add(queued.elapsed());
            let admitted = admitted.inspect_err(|_| *is_refused.get_or_init(|| ()))?;
            Ok((call, unread, service, admitted))
        };
        let finish = |answer: Result<Reply, StatusError>| {
            let (reply, mut error) = match answer {
                Ok(reply) => (reply, None),
                Err(error) => (Reply::error_for(&accept, &error), Some(error)),
            };
            let mut reply = if pretty { reply.indented() } else { reply };
            if let Err(refusal) = reply.count(&memory, parts.method.is_safe()) {
                (reply, error) = (Reply::error_for(&accept, &refusal), Some(refusal));
            }
            let record = observed.answered(record, &mut reply, error.as_ref());
            let deprecation = kind_of(&catalog, &info).and_then(Kind::deprecation_warning);
            if let Some(warning) = deprecation {
                reply.warnings.insert(0, warning.to_owned());
                observed.mark_deprecated();
            }
            if let Ok(mut warnings) = warnings.lock() {
                reply.warnings.append(&mut warnings);
            }
            let took = (!info.long_running()).then(|| started.elapsed());
            let resource = resource_label(&catalog, &info);
            state
                .metrics
                .answered(state.catalogs(), info.verb, resource, reply.code, took);
            let mut response = reply.into_response(&audit_id, gzip);
            // kubectl would repeat the request ten times in silence.
            if let Some(seconds) = error.as_ref().and_then(response::retry_after)
                && !state.replica().is_majority_lost()
            {
                response.headers_mut().insert(header::RETRY_AFTER, seconds);
            }
            if info.long_running() && response.status().is_success() {
                response.extensions_mut().insert(match info.verb {
                    "watch" => LongRunning::Watch,
                    _ => LongRunning::Stream,
                });
            }
            let answer = Answer {
                code: response.status().as_u16(),
                is_dry_run,
                is_deprecated: deprecation.is_some(),
                is_terminated: is_refused.get().is_some()
                    || error.is_some_and(|error| error.code == 504),
                took: took.map(|took| (took, waits.total())),
                bytes: http_body::Body::size_hint(response.body()).exact(),
            };
            let response = measure::record(
                &state.metrics.standard,
                measure::route(&catalog, &info, &parts.headers),
                &answer,
                response,
            );
            match record {
                Some(record) => record.follow(response, info.long_running()),
                None => response,
            }
        };
        let mut response = match admission.await {
            Err(error) => {
                if let Some(routes) = routes::find(&self.0.routes, &info.path) {
                    routes.note_refusal(&info.path);
                }
                // Reading the body would tell a client that waits for `100 Continue` to send it.
                if parts.version < Version::HTTP_2
                    && (parts.headers.contains_key(header::EXPECT) || !drain(body).await)
                {
                    flow_headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                finish(Err(error))
            }
            Ok((call, unread, service, admitted)) => {
                let _counted = (!info.long_running())
                    .then(|| state.metrics.standard.in_flight(!parts.method.is_safe()));
                let respond = async {
                    finish(match (unread, service) {
                        (Some(request), Some(service)) => {
                            Box::pin(aggregated::serve(&call, &service, request)).await
                        }
                        (Some(request), None) if !call.info.connects() => {
                            Box::pin(log::websocket::serve(&call, request)).await
                        }
                        (Some(request), None) => Box::pin(connect::serve(&call, request)).await,
                        (None, _) => self.route_within_budget(call, parts.method.is_safe()).await,
                    })
                };
                flow_control.run(admitted, Box::pin(respond)).await
            }
        };
        response.headers_mut().extend(flow_headers);
        tracing::debug!(
            verb = info.verb,
            path = parts.uri.path(),
            code = response.status().as_u16(),
            ms = started.elapsed().as_millis() as u64,
            "answered a request"
        );
        response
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
        let budget = match !is_read && call.info.resource.is_some() && call.info.at.is_none() {
            true => ReadBudget::default(),
            false => ReadBudget::new(account.clone()),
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
        // Below here something is named, or made: not across all namespaces.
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

/// Only a known resource becomes a metric label, because a client can ask for any path.
fn resource_label(catalog: &Catalog, info: &RequestInfo) -> String {
    let kind = kind_of(catalog, info);
    kind.map(|kind| kind.resource()).unwrap_or_default()
}

fn kind_of<'a>(catalog: &'a Catalog, info: &RequestInfo) -> Option<&'a Kind> {
    let path = info.resource.as_ref()?;
    catalog.by_plural(&path.group, &path.version, &path.resource)
}

fn is_access_review(info: &RequestInfo) -> bool {
    info.resource.as_ref().is_some_and(|path| {
        path.group == "authorization.k8s.io"
            && Catalog::builtin()
                .virtual_by_plural(&path.group, &path.version, &path.resource)
                .is_some()
    })
}
