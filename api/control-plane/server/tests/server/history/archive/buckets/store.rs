//! An S3 store on loopback that also issues credentials, as a container's platform does. A test chooses its faults.

use std::convert::Infallible;
use std::ffi::OsString;
use std::sync::{Arc, Mutex, MutexGuard};

use archive::Archive;
use archive::opener::Opener;
use bytes::Bytes;
use eventstore::Time;
use http::request::Parts;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use seams::{Clock, SystemClock};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

use crate::harness::s3;

pub const URL: &str = "s3://backups/archive";

/// What the store does with `If-None-Match`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Enforced,
    Ignored,
    /// Every write that has it gets 501.
    NotImplemented,
    /// A write to an existing file gets 403, which says nothing about the condition.
    Forbidden,
}

#[derive(Default)]
pub struct State {
    pub bucket: s3::State,
    pub condition: Condition,
    /// The status of every answer of the store.
    pub fails_with: Option<u16>,
    pub is_issuer_down: bool,
    pub credentials_last_s: i64,
    /// The credentials are numbered from 1.
    pub issued: usize,
    pub revoked_up_to: usize,
    pub connections: usize,
    pub requests: usize,
    /// The names of the writes that were sent for an existing file.
    pub repeated_writes: Vec<String>,
    /// The names of the files whose content a write has changed.
    pub overwritten: Vec<String>,
}

pub struct Store {
    state: Arc<Mutex<State>>,
    endpoint: String,
    token: NamedTempFile,
}

impl Store {
    pub async fn start(condition: Condition) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let token = NamedTempFile::new().unwrap();
        std::fs::write(token.path(), "token").unwrap();

        let state = Arc::new(Mutex::new(State {
            condition,
            credentials_last_s: 6 * 3_600,
            ..State::default()
        }));
        tokio::spawn(serve(listener, state.clone()));
        Self {
            state,
            endpoint,
            token,
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Every endpoint in it is this store.
    pub fn environment(&self) -> Vec<(OsString, OsString)> {
        let credentials = format!("{}/credentials", self.endpoint);
        let token = self.token.path().to_str().unwrap();
        let variables = [
            ("AWS_ENDPOINT", self.endpoint.as_str()),
            ("AWS_METADATA_ENDPOINT", self.endpoint.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", credentials.as_str()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
        ];
        Vec::from_iter(variables.map(|(name, value)| (OsString::from(name), OsString::from(value))))
    }

    /// With a client of its own, as a command has.
    pub fn archive(&self) -> Archive {
        Archive::open_with(URL, self.environment()).unwrap()
    }

    pub fn opener(&self) -> Opener {
        let environment = self.environment();
        Opener::of(move || Archive::open_with(URL, environment.clone()))
    }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) {
    while let Ok((stream, _)) = listener.accept().await {
        state.lock().unwrap().connections += 1;
        let state = state.clone();
        let service = service_fn(move |request| handle(state.clone(), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn handle(
    state: Arc<Mutex<State>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    // A store keeps nothing of an upload that was broken off.
    let Ok(body) = body.collect().await else {
        return Ok(status(400));
    };

    Ok(state.lock().unwrap().answer(&head, body.to_bytes()))
}

fn status(code: u16) -> Response<Full<Bytes>> {
    let response = Response::builder().status(code);
    response.body(Full::default()).unwrap()
}

impl State {
    fn answer(&mut self, head: &Parts, body: Bytes) -> Response<Full<Bytes>> {
        if head.uri.path() == "/credentials" {
            return self.issue();
        }

        self.requests += 1;
        let token = head.headers["x-amz-security-token"].to_str().unwrap();
        if token.parse::<usize>().unwrap() <= self.revoked_up_to {
            return status(403);
        }
        if let Some(code) = self.fails_with {
            return status(code);
        }

        if head.method == Method::PUT {
            self.put(head, body)
        } else {
            self.bucket.answer(head, body)
        }
    }

    fn issue(&mut self) -> Response<Full<Bytes>> {
        if self.is_issuer_down {
            return status(503);
        }

        self.issued += 1;
        let expires = Time::from_ms(SystemClock.wall_ms() as i64 + self.credentials_last_s * 1_000);
        let credentials = json!({
            "AccessKeyId": "tester", "SecretAccessKey": "secret", "Token": self.issued.to_string(), "Expiration": expires.milli(),
        });
        Response::new(Full::new(Bytes::from(credentials.to_string())))
    }

    fn put(&mut self, head: &Parts, body: Bytes) -> Response<Full<Bytes>> {
        let has_condition = head.headers.contains_key("if-none-match");
        if has_condition && self.condition == Condition::NotImplemented {
            return status(501);
        }

        let name = head.uri.path().trim_start_matches("/backups/");
        let Some(before) = self.bucket.files.get(name).cloned() else {
            return self.bucket.answer(head, body);
        };
        self.repeated_writes.push(name.to_owned());
        match self.condition {
            Condition::Enforced if has_condition => return status(412),
            Condition::Forbidden => return status(403),
            Condition::Enforced | Condition::Ignored | Condition::NotImplemented => {}
        }

        if before != body {
            self.overwritten.push(name.to_owned());
        }
        self.bucket.files.remove(name);
        self.bucket.answer(head, body)
    }
}
