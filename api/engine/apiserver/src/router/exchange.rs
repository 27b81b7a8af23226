//! The stages that every request passes, before and after its handler. Each returns its result, or notes it in `Progress`.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response, Version, header};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use tokio::time::Instant;
use types::access::{Access, Decision, User};
use types::error::StatusError;

use crate::aggregator::ApiService;
use crate::filters::actor::actor;
use crate::filters::audit::{Observed, Record};
use crate::filters::authentication::{self, Identity};
use crate::filters::requester::{Annotations, ApiRequester, Waits, Warnings};
use crate::filters::{authorization, measure, mirror, own_routes, past, settings};
use crate::flow_control::{self, FlowControl};
use crate::handlers::{aggregated, log};
use crate::memory::{RequestMemory, ServerMemory};
use crate::metrics::requests::Answer;
use crate::request::headers::text;
use crate::request::limits::{deadline, drain, read_body};
use crate::request::request_info::RequestInfo;
use crate::request::{Caller, OnAuthenticated, Query, RequestContext, facts};
use crate::response::{self, Body, Reply, errors, pretty};
use crate::state::ApiState;

/// Marks a response that a stopping server does not wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LongRunning {
    /// May end after any event, because clients resume it.
    Watch,
    /// A log or a connection to a pod, which must not look complete when it is cut.
    Stream,
}

/// One request, from its authentication to its response.
pub(super) struct Exchange<'a> {
    state: &'a Arc<ApiState>,
    /// Without credentials and identity headers.
    parts: Parts,
    caller: Caller,
    audit_id: String,
    started: Instant,
    info: RequestInfo,
    access: Access,
    identity: Identity,
    /// Of the cluster's settings that were in force when the request began.
    settings_revision: u64,
    /// Taken once, so that all stages see the same resources.
    catalog: Arc<Catalog>,
    format: Format,
    is_dry_run: bool,
    memory: Arc<RequestMemory>,
    annotations: Annotations,
    warnings: Warnings,
    waits: Waits,
}

/// How the client wants the response.
struct Format {
    accept: String,
    is_pretty: bool,
    allows_gzip: bool,
}

/// What the stages before the handler have found. The audit log and the metrics need it also if one of them fails.
#[derive(Default)]
pub(super) struct Progress {
    decision: Option<Decision>,
    body: Option<Bytes>,
    is_refused_by_flow_control: bool,
    /// They are added to the response.
    pub headers: HeaderMap,
}

/// A request that may go to its handler.
pub(super) struct Admitted {
    pub call: RequestContext,
    pub content: Content,
    pub turn: flow_control::Admitted,
}

/// Where the request's body is.
pub(super) enum Content {
    /// In the `RequestContext`.
    Read,
    /// Unread, for the server of an aggregated API.
    Proxied {
        request: Box<Request<Body>>,
        service: Arc<ApiService>,
    },
    /// Unread, because the connection becomes a stream to a pod.
    Upgraded(Box<Request<Body>>),
}

impl Format {
    fn of(headers: &HeaderMap, query: &Query) -> Self {
        let accept = text(headers, header::ACCEPT);
        let user_agent = text(headers, header::USER_AGENT);
        let encodings = text(headers, header::ACCEPT_ENCODING);
        Self {
            is_pretty: pretty::asked(query, &accept, &user_agent),
            allows_gzip: encodings.split(',').any(|it| it.trim().starts_with("gzip")),
            accept,
        }
    }
}

impl<'a> Exchange<'a> {
    /// Parses the path and finds the user. A failed authentication is kept, and fails the next stage.
    pub async fn authenticate(
        state: &'a Arc<ApiState>,
        memory: &Arc<ServerMemory>,
        mut parts: Parts,
        caller: Caller,
        audit_id: String,
    ) -> (Self, Query) {
        let started = Instant::now();
        let query = Query::parse(parts.uri.query().unwrap_or_default());
        let info = RequestInfo::read(&parts.method, parts.uri.path(), &query);
        let format = Format::of(&parts.headers, &query);
        let access = own_routes::access(parts.method.as_str(), &info, &query)
            .unwrap_or_else(|| authorization::access_of(&info));

        let settings_revision = settings::wait_until_applied(state).await;
        let identity =
            authentication::identify(state, &caller, &mut parts.headers, &info, &access).await;
        OnAuthenticated::notify(&parts.extensions, identity.authenticated.as_ref());
        if let Some(ends_s) = caller.credential.as_ref().and_then(|it| it.ends_s) {
            let lifetimes = &state.metrics.standard.certificate_lifetimes;
            lifetimes.observe((ends_s - state.replica().now().s()) as f64);
        }

        let exchange = Self {
            state,
            parts,
            caller,
            audit_id,
            started,
            info,
            access,
            memory: memory.for_request(identity.user.as_ref().ok()),
            identity,
            settings_revision,
            catalog: state.catalogs().current(),
            format,
            is_dry_run: query.text("dryRun") == "All",
            annotations: Annotations::default(),
            warnings: Warnings::default(),
            waits: Waits::default(),
        };
        (exchange, query)
    }

    pub fn path(&self) -> &str {
        &self.info.path
    }

    pub fn is_read(&self) -> bool {
        self.parts.method.is_safe()
    }

    /// The request as the audit filter sees it.
    pub fn observed<'b>(&'b self, progress: &'b Progress) -> Observed<'b> {
        Observed {
            api: self.state,
            parts: &self.parts,
            info: &self.info,
            access: &self.access,
            caller: &self.caller,
            audit_id: &self.audit_id,
            started: self.started,
            identity: &self.identity,
            annotations: &self.annotations,
            decision: progress.decision.as_ref(),
            body: progress.body.as_ref(),
        }
    }

    /// Authorizes the request, reads its body, and waits for its turn.
    pub async fn admit(
        &self,
        flow_control: &FlowControl,
        query: Query,
        opened: replica::Request,
        body: &mut Body,
        progress: &mut Progress,
    ) -> Result<Admitted, StatusError> {
        let user = self.authorize(progress).await?;
        self.check_served()?;

        let deadline = deadline(&self.info, &query, self.started)?;
        let (content, bytes) = self.read(body, deadline).await?;
        progress.body = Some(bytes.clone());
        let call = self.context(user, query, bytes, opened, deadline);

        let queued = Instant::now();
        let turn = flow_control.admit(&call, &self.access, &self.memory, &mut progress.headers);
        let turn = turn.await;
        self.waits.add(queued.elapsed());
        progress.is_refused_by_flow_control = turn.is_err();
        Ok(Admitted {
            call,
            content,
            turn: turn?,
        })
    }

    async fn authorize(&self, progress: &mut Progress) -> Result<User, StatusError> {
        let (state, identity, access) = (self.state, &self.identity, &self.access);
        settings::check_complete(state, identity, access)?;
        let user = identity.user.clone()?;

        let decision = past::decide_request(state, &user, &self.info, access).await;
        settings::check_unchanged(state, self.settings_revision, identity, access)?;
        let decision = progress.decision.insert(decision);
        if !decision.is_allowed() {
            return Err(authorization::forbidden(&user, &self.access, decision));
        }
        Ok(user)
    }

    /// A server that refuses clients still answers about itself, and a mirror takes no writes.
    fn check_served(&self) -> Result<(), StatusError> {
        let replica = self.state.replica();
        if let Some(why) = replica.refusal()
            && !self.info.is_about_the_server()
        {
            if replica.fenced().is_some() {
                return Err(errors::fenced(&why));
            }
            return Err(StatusError::service_unavailable(&*why));
        }

        if self.state.registry.is_mirror() {
            mirror::check(&self.info)?;
        }
        Ok(())
    }

    /// The bytes are empty unless the content is `Read`.
    async fn read(
        &self,
        body: &mut Body,
        deadline: Instant,
    ) -> Result<(Content, Bytes), StatusError> {
        let (info, parts) = (&self.info, &self.parts);
        let service = aggregated::service_of(self.state, &self.catalog, info).await;
        let upgrades = info.connects() || log::websocket::is_asked(info, &parts.headers);
        if service.is_none() && !upgrades {
            let bytes = read_body(&parts.method, &info.path, body, &self.memory, deadline).await?;
            return Ok((Content::Read, bytes));
        }

        let request = Box::new(Request::from_parts(parts.clone(), std::mem::take(body)));
        let content = match service {
            Some(service) => Content::Proxied { request, service },
            None => Content::Upgraded(request),
        };
        Ok((content, Bytes::new()))
    }

    fn context(
        &self,
        user: User,
        query: Query,
        body: Bytes,
        mut opened: replica::Request,
        deadline: Instant,
    ) -> RequestContext {
        let sender = self.identity.authenticated.as_ref();
        opened.actor = actor(Some(&user), &self.parts.headers, &self.caller);
        opened.cause.facts = facts::of(&self.parts, &query, sender).into();

        let requester = ApiRequester {
            api: self.state.clone(),
            user: user.clone(),
            annotations: self.annotations.clone(),
            questions: Default::default(),
            warnings: self.warnings.clone(),
            waits: self.waits.clone(),
            memory: self.memory.clone(),
        };
        RequestContext {
            address: self.caller.address,
            api: self.state.clone(),
            catalog: self.catalog.clone(),
            info: self.info.clone(),
            query,
            headers: self.parts.headers.clone(),
            body,
            requester: Arc::new(requester),
            user,
            request: std::sync::Mutex::new(opened),
            deadline,
        }
    }

    /// An HTTP/1 connection can be used again only after the refused request's body has been read.
    pub async fn discard(&self, body: Body, progress: &mut Progress) {
        if self.parts.version >= Version::HTTP_2 {
            return;
        }
        // Reading the body would tell a client that waits for `100 Continue` to send it.
        if self.parts.headers.contains_key(header::EXPECT) || !drain(body).await {
            let close = HeaderValue::from_static("close");
            progress.headers.insert(header::CONNECTION, close);
        }
    }

    /// The request counts until the result is dropped. Long-running requests have a metric of their own.
    pub fn count_in_flight(&self) -> Option<impl Send + '_> {
        let metrics = &self.state.metrics.standard;
        (!self.info.long_running()).then(|| metrics.in_flight(!self.is_read()))
    }

    /// Turns the answer of the handler, or of the stage that failed, into the response. It also audits and measures the request.
    pub fn finish(
        &self,
        record: Option<Box<Record>>,
        progress: &Progress,
        answer: Result<Reply, StatusError>,
    ) -> Response<Body> {
        let (mut reply, error) = self.reply(answer);
        let observed = self.observed(progress);
        let record = observed.answered(record, &mut reply, error.as_ref());

        let deprecation = self.kind().and_then(Kind::deprecation_warning);
        if let Some(warning) = deprecation {
            reply.warnings.insert(0, warning.to_owned());
            observed.mark_deprecated();
        }
        if let Ok(mut warnings) = self.warnings.lock() {
            reply.warnings.append(&mut warnings);
        }

        let took = (!self.info.long_running()).then(|| self.started.elapsed());
        // Only a known resource becomes a metric label, because a client can ask for any path.
        let resource = self.kind().map_or_default(|kind| kind.resource());
        let (metrics, catalogs) = (&self.state.metrics, self.state.catalogs());
        metrics.answered(catalogs, self.info.verb, resource, reply.code, took);

        let response = self.response(reply, error.as_ref());
        let has_timed_out = error.is_some_and(|error| error.code == 504);
        let answer = Answer {
            code: response.status().as_u16(),
            is_dry_run: self.is_dry_run,
            is_deprecated: deprecation.is_some(),
            is_terminated: progress.is_refused_by_flow_control || has_timed_out,
            took: took.map(|took| (took, self.waits.total())),
            bytes: http_body::Body::size_hint(response.body()).exact(),
        };
        let route = measure::route(&self.catalog, &self.info, &self.parts.headers);
        let response = measure::record(&metrics.standard, route, &answer, response);

        match record {
            Some(record) => record.follow(response, self.info.long_running()),
            None => response,
        }
    }

    /// A reply that exceeds the request's share of memory is replaced by an error.
    fn reply(&self, answer: Result<Reply, StatusError>) -> (Reply, Option<StatusError>) {
        let accept = &self.format.accept;
        let (mut reply, error) = match answer {
            Ok(reply) => (reply, None),
            Err(error) => (Reply::error_for(accept, &error), Some(error)),
        };
        if self.format.is_pretty {
            reply = reply.indented();
        }

        match reply.count(&self.memory, self.is_read()) {
            Ok(()) => (reply, error),
            Err(refusal) => (Reply::error_for(accept, &refusal), Some(refusal)),
        }
    }

    fn response(&self, reply: Reply, error: Option<&StatusError>) -> Response<Body> {
        let mut response = reply.into_response(&self.audit_id, self.format.allows_gzip);

        // Without a majority, kubectl would repeat a request that has failed ten times in silence.
        let is_throttled = error.is_some_and(|error| error.code == 429);
        if let Some(seconds) = error.and_then(response::retry_after)
            && (is_throttled || !self.state.replica().is_majority_lost())
        {
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }

        if self.info.long_running() && response.status().is_success() {
            response.extensions_mut().insert(match self.info.verb {
                "watch" => LongRunning::Watch,
                _ => LongRunning::Stream,
            });
        }
        response
    }

    pub fn log(&self, response: &Response<Body>) {
        tracing::debug!(
            target: "apiserver::router",
            verb = self.info.verb,
            path = self.parts.uri.path(),
            code = response.status().as_u16(),
            ms = self.started.elapsed().as_millis() as u64,
            "answered a request"
        );
    }

    fn kind(&self) -> Option<&Kind> {
        let path = self.info.resource.as_ref()?;
        let catalog = &self.catalog;
        catalog.by_plural(&path.group, &path.version, &path.resource)
    }
}
