//! Follows one request through its stages, for the audit log and for the refusals in history. A request that is not recorded costs no allocation.

mod bodies;
mod refusal;

use crate::audit::{Audit, Event, Level, Stage};
use crate::filters::authentication::Identity;
use crate::filters::own_routes;
use crate::filters::requester::Annotations;
use crate::request::Caller;
use crate::request::headers::text;
use crate::request::request_info::RequestInfo;
use crate::response::{Body, Reply};
use crate::state::ApiState;
use bodies::MAX_BODY_BYTES;
use bytes::Bytes;
use eventstore::Time;
use http::request::Parts;
use http::{HeaderMap, Response, header};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use tokio::time::Instant;
use types::access::{Access, Decision, User};
use types::error::StatusError;

/// Of a text that the client chooses, such as its User-Agent or the request's URI, and of an error.
const MAX_TEXT_BYTES: usize = 4_096;
const MAX_FORWARDED_ADDRESSES: usize = 16;
/// The code of a request whose client went away before the response, as nginx logs it.
const CLIENT_CLOSED: u16 = 499;

/// What the router knows of a request.
pub(crate) struct Observed<'a> {
    pub api: &'a ApiState,
    pub parts: &'a Parts,
    pub info: &'a RequestInfo,
    pub access: &'a Access,
    pub caller: &'a Caller,
    pub audit_id: &'a str,
    pub started: Instant,
    pub identity: &'a Identity,
    pub annotations: &'a Annotations,
    /// None until the authorizers have been asked.
    pub decision: Option<&'a Decision>,
    /// None until it has been read.
    pub body: Option<&'a Bytes>,
}

/// A request that is being recorded. Its last event is emitted when it is dropped.
pub(crate) struct Record {
    audit: Arc<Audit>,
    event: Event,
    received: Time,
    started: Instant,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
    is_sensitive: bool,
    annotations: Annotations,
}

impl Observed<'_> {
    /// None unless the policy chooses the request.
    pub fn received(&self) -> Option<Box<Record>> {
        let security = self.api.security();
        let policy = security.audit.policy.as_ref()?;
        let access = self.audited_access();
        let rule = policy.rule_for(self.identity.authenticated.as_ref(), &access);
        let rule = rule.filter(|rule| rule.level != Level::None)?;
        let mut record = self.record(&access, rule.level);
        record.omit_stages.clone_from(&rule.omit_stages);
        record.omit_managed_fields = rule.omit_managed_fields == Some(true);
        record.emit(Stage::RequestReceived);
        Some(record)
    }

    /// Adds the outcome. A refused request is recorded even if the policy has not chosen it, or omits its last stage.
    pub fn answered(
        &self,
        record: Option<Box<Record>>,
        reply: &mut Reply,
        error: Option<&StatusError>,
    ) -> Option<Box<Record>> {
        let refused = error.and_then(|error| Some((error, self.refused_by(error)?)));
        let is_refused = refused.is_some();
        if let Some((error, by)) = refused {
            self.record_in_history(error, by);
        }

        let refusal = || is_refused.then(|| self.record(&self.audited_access(), Level::Metadata));
        let mut record = record.or_else(refusal)?;
        if is_refused {
            record.omit_stages.clear();
        }
        record.add_decision(self.decision);
        record.add_status(reply.code, error);
        // As in Kubernetes, only requests for API objects have their bodies recorded.
        if self.info.resource.is_some() {
            record.add_request(self.body, self.info.verb);
            record.add_response(reply);
        }
        Some(record)
    }

    /// Marks the request as kube-apiserver does, so that the usual check before an upgrade finds its client.
    pub fn mark_deprecated(&self) {
        let annotations = self.annotations.lock();
        let mut annotations = annotations.unwrap_or_else(PoisonError::into_inner);
        annotations.insert("k8s.io/deprecated".to_owned(), "true".to_owned());
    }

    /// A route of Reckon's that is no resource of its own is recorded by its path, not by the right that it borrows.
    fn audited_access(&self) -> Access {
        if self.info.resource.is_some() || self.access.group == own_routes::GROUP {
            return self.access.clone();
        }
        Access {
            verb: self.parts.method.as_str().to_ascii_lowercase(),
            path: self.info.path.clone(),
            ..Access::default()
        }
    }

    fn record(&self, access: &Access, level: Level) -> Box<Record> {
        let now_ms = self.api.replica().seams().clock.wall_ms() as i64;
        let received = Time::from_ms(now_ms - self.started.elapsed().as_millis() as i64);
        let headers = &self.parts.headers;
        let reference = access.path.is_empty().then(|| {
            json!({
                "resource": access.resource, "namespace": access.namespace, "name": access.name, "apiGroup": access.group,
                "apiVersion": access.version, "subresource": access.subresource,
            })
        });
        let identity = self.identity;
        let (sender, constraint) = (identity.authenticated.as_ref(), &identity.constraint);
        let acting = identity.user.as_ref().ok();
        let impersonated = acting.filter(|user| user.impersonator.is_some());
        let event = Event {
            level,
            audit_id: shortened(self.audit_id),
            request_uri: shortened(&without_tokens(&self.parts.uri)),
            verb: access.verb.clone(),
            user: sender.map_or(json!({}), User::to_value),
            impersonated_user: json!(impersonated.map(User::to_value)),
            authentication_metadata: json!(
                constraint
                    .as_ref()
                    .map(|it| json!({"impersonationConstraint": it}))
            ),
            source_ips: Some(source_addresses(headers, self.caller.address.ip())),
            user_agent: shortened(&text(headers, header::USER_AGENT)),
            object_ref: json!(reference),
            request_received_timestamp: received.micro(),
            ..Event::default()
        };
        Box::new(Record {
            audit: self.api.security().audit.clone(),
            event,
            received,
            started: self.started,
            omit_stages: Vec::new(),
            omit_managed_fields: false,
            is_sensitive: bodies::is_sensitive(access),
            annotations: self.annotations.clone(),
        })
    }
}

impl Record {
    /// A long-running request is complete when its response's body is dropped.
    pub fn follow(mut self: Box<Self>, response: Response<Body>, is_long: bool) -> Response<Body> {
        if !is_long || !response.status().is_success() {
            return response;
        }
        self.emit(Stage::ResponseStarted);
        response.map(|body| {
            let body = body.map_frame(move |frame| {
                let _record = &self;
                frame
            });
            body.boxed_unsync()
        })
    }

    fn add_decision(&mut self, decision: Option<&Decision>) {
        let (decision, reason) = match decision {
            None => return,
            Some(Decision::Allow(reason)) => ("allow", reason.as_str()),
            Some(Decision::Deny(reason) | Decision::NoOpinion(reason)) => ("forbid", &**reason),
            Some(Decision::Error(_) | Decision::Unconfirmed(_)) => ("", "internal error"),
        };
        self.annotate("authorization.k8s.io/decision", decision.to_owned());
        self.annotate("authorization.k8s.io/reason", reason.to_owned());
    }

    /// An error about a sensitive request may quote its body.
    fn add_status(&mut self, code: u16, error: Option<&StatusError>) {
        let mut status = json!({"metadata": {}});
        if let Some(error) = error {
            status["status"] = json!("Failure");
            if !self.is_sensitive {
                status["message"] = json!(shortened(&error.message));
            }
            if !error.reason.is_empty() {
                status["reason"] = json!(error.reason);
            }
        }
        status["code"] = json!(code);
        self.event.response_status = status;
    }

    fn add_request(&mut self, body: Option<&Bytes>, verb: &str) {
        let is_wanted = self.event.level >= Level::Request;
        let lacks_name = verb == "create" && self.event.object_ref["name"] == "";
        let Some(body) = body.filter(|_| is_wanted || lacks_name) else {
            return;
        };
        if body.len() > MAX_BODY_BYTES {
            return self.truncated(is_wanted);
        }
        let object = self.object(body);
        if let Some(name) = object["metadata"]["name"].as_str().filter(|_| lacks_name) {
            self.event.object_ref["name"] = json!(shortened(name));
        }
        // The error and the response may quote a Secret that was sent to another path.
        if object["kind"] == "Secret" {
            self.is_sensitive = true;
            if let Some(status) = self.event.response_status.as_object_mut() {
                status.shift_remove("message");
            }
        }
        if is_wanted {
            self.event.request_object = object;
        }
    }

    fn add_response(&mut self, reply: &mut Reply) {
        if self.event.level == Level::RequestResponse {
            match reply.buffered(MAX_BODY_BYTES) {
                Some(Ok(body)) => self.event.response_object = self.object(&body),
                too_large => self.truncated(too_large.is_some()),
            }
        }
    }

    fn object(&self, body: &[u8]) -> Value {
        let mut object = bodies::decode(body);
        bodies::redact(&mut object, self.is_sensitive, self.omit_managed_fields);
        object
    }

    fn truncated(&mut self, is_truncated: bool) {
        if is_truncated {
            self.annotate("audit.k8s.io/truncated", "true".to_owned());
        }
    }

    fn annotate(&mut self, key: &str, value: String) {
        self.event.annotations[key] = value.into();
    }

    fn emit(&mut self, stage: Stage) {
        if self.omit_stages.contains(&stage) {
            return;
        }
        let added = self.annotations.lock();
        let added = added.unwrap_or_else(PoisonError::into_inner).clone();
        for (key, value) in added {
            // A webhook's patch is a part of the request's body.
            if self.event.level >= Level::Request
                || !key.starts_with("patch.webhook.admission.k8s.io/")
            {
                self.annotate(&key, value);
            }
        }
        let elapsed_ms = self.started.elapsed().as_millis() as i64;
        self.event.stage = stage;
        self.event.stage_timestamp = self.received.plus_ms(elapsed_ms).micro();
        self.audit.emit(&self.event);
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.add_status(500, Some(&StatusError::internal("the handler panicked")));
            return self.emit(Stage::Panic);
        }
        if self.event.response_status.is_null() {
            self.add_status(CLIENT_CLOSED, None);
        }
        self.emit(Stage::ResponseComplete);
    }
}

/// As in Kubernetes: the addresses that the client claims, and last the connection's own.
fn source_addresses(headers: &HeaderMap, peer: IpAddr) -> Vec<String> {
    let (forwarded, real) = (text(headers, "x-forwarded-for"), text(headers, "x-real-ip"));
    let parse = |text: &str| text.trim().parse::<IpAddr>().ok();
    let forwarded = forwarded.split(',').filter_map(parse);
    let mut all = Vec::from_iter(forwarded.take(MAX_FORWARDED_ADDRESSES));
    let real = parse(&real).filter(|real| !all.contains(real));
    all.extend(real);
    if all.last() != Some(&peer.to_canonical()) {
        all.push(peer.to_canonical());
    }
    all.iter().map(IpAddr::to_string).collect()
}

/// The API takes no token in a query, but a client may send one, or have it proxied to a pod.
fn without_tokens(uri: &http::Uri) -> String {
    let Some(query) = uri.query() else {
        return uri.path().to_owned();
    };
    let pairs = query.split('&').map(|pair| match pair.split_once('=') {
        Some((name, _)) if name.to_ascii_lowercase().ends_with("token") => format!("{name}=***"),
        _ => pair.to_owned(),
    });
    format!("{}?{}", uri.path(), Vec::from_iter(pairs).join("&"))
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}
