//! A stand-in for a distant S3 bucket with Object Lock: it is slow, and refuses an upload without a checksum.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::http::request::Parts;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::lab::Lab;
use crate::harness::hosts::WORKSTATION;

#[derive(Default)]
pub struct State {
    pub files: BTreeMap<String, Bytes>,
    pub latency: Duration,
    pub refuses_deletion: bool,
}

pub struct Bucket {
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

/// For [`Lab::prelude`].
pub fn s3_variables(endpoint: &str) -> String {
    format!(
        "unset ${{!AWS_*}} {{HTTP,HTTPS,ALL}}_PROXY {{http,https,all}}_proxy; export URL=s3://backups/archive AWS_ENDPOINT={endpoint} AWS_METADATA_ENDPOINT={endpoint} \
        AWS_ALLOW_HTTP=true AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=secret"
    )
}

impl Bucket {
    /// Makes it the lab's `$URL`.
    pub fn start(lab: &mut Lab, latency_ms: u64) -> Self {
        let (runtime, state) = (
            Runtime::new().unwrap(),
            Arc::new(Mutex::new(State {
                latency: Duration::from_millis(latency_ms),
                ..State::default()
            })),
        );
        let listener = runtime
            .block_on(TcpListener::bind((WORKSTATION, 0)))
            .unwrap();
        lab.prelude = s3_variables(&format!("http://{}", listener.local_addr().unwrap()));
        let shared = state.clone();
        let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
            let (state, (head, body)) = (shared.clone(), request.into_parts());
            async move {
                let (body, latency) = (
                    body.collect().await.unwrap_or_default().to_bytes(),
                    state.lock().unwrap().latency,
                );
                tokio::time::sleep(latency).await;
                Ok::<_, Infallible>(state.lock().unwrap().answer(&head, body))
            }
        });
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service.clone()),
                );
            }
        });
        Self {
            state,
            _runtime: runtime,
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// The files in one folder of the archive, such as `keyring`.
    pub fn names(&self, folder: &str) -> Vec<String> {
        self.state()
            .files
            .keys()
            .filter(|it| it.starts_with("archive/") && it.split('/').nth(2) == Some(folder))
            .cloned()
            .collect()
    }
}

impl State {
    fn answer(&mut self, head: &Parts, body: Bytes) -> Response<Full<Bytes>> {
        let key = head.uri.path().trim_start_matches("/backups/");
        let query = BTreeMap::from_iter(
            url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
                .into_owned(),
        );
        let header = |name: &str| head.headers.get(name).map(|it| it.to_str().unwrap());
        let mut response = Response::builder()
            .header("etag", "\"1\"")
            .header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT");
        let (code, content): (u16, Bytes) =
            match (head.method.as_str(), self.files.get(key).cloned()) {
                _ if !header("authorization").is_some_and(|it| it.contains("=tester/")) => {
                    (403, "InvalidAccessKeyId".into())
                }
                _ if query.contains_key("list-type") => (200, self.list(&query).into()),
                ("POST", _) if self.refuses_deletion => (403, "AccessDenied".into()),
                ("POST", _) => (200, self.delete(&String::from_utf8_lossy(&body)).into()),
                ("PUT", _) if header("x-amz-checksum-sha256").is_none() => {
                    (400, "Object Lock needs a checksum".into())
                }
                ("PUT", Some(_)) => (412, Bytes::new()),
                ("PUT", None) => (
                    200,
                    self.files.insert(key.to_owned(), body).unwrap_or_default(),
                ),
                (_, None) => (404, Bytes::new()),
                (_, Some(file)) => match header("range")
                    .and_then(|it| it.strip_prefix("bytes=0-")?.parse::<usize>().ok())
                {
                    Some(last) => {
                        response = response
                            .header("content-range", format!("bytes 0-{last}/{}", file.len()));
                        (206, file.slice(..=last))
                    }
                    None => (200, file),
                },
            };
        response
            .status(code)
            .header("content-length", content.len())
            .body(content.into())
            .unwrap()
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let [prefix, after] =
            ["prefix", "start-after"].map(|name| query.get(name).cloned().unwrap_or_default());
        let found = self
            .files
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix) && **key > after);
        let items = BTreeSet::from_iter(found.map(|(key, file)| match key[prefix.len()..].split_once('/').filter(|_| query.contains_key("delimiter")) {
            Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
            None => format!("<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>", file.len()),
        }));
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            String::from_iter(items)
        )
    }

    fn delete(&mut self, request: &str) -> String {
        let mut deleted = String::new();
        for (key, _) in request
            .split("<Key>")
            .filter_map(|it| it.split_once("</Key>"))
        {
            self.files.remove(key);
            deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        format!("<DeleteResult>{deleted}</DeleteResult>")
    }
}
