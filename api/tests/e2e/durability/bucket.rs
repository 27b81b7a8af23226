//! A stand-in for a distant S3 bucket with Object Lock: it is slow, and refuses an upload without a checksum.

#[path = "../../../control-plane/server/tests/server/harness/s3.rs"]
mod s3;

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Request;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::lab::Lab;
use crate::harness::hosts::WORKSTATION;
use s3::State;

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
        let runtime = Runtime::new().unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        let listener = runtime
            .block_on(TcpListener::bind((WORKSTATION, 0)))
            .unwrap();
        lab.prelude = s3_variables(&format!("http://{}", listener.local_addr().unwrap()));
        let shared = state.clone();
        let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
            let (state, (head, body)) = (shared.clone(), request.into_parts());
            async move {
                let body = body.collect().await.unwrap_or_default().to_bytes();
                tokio::time::sleep(Duration::from_millis(latency_ms)).await;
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
