//! A KMS plugin for tests. It keeps each plaintext in memory and returns its number as the ciphertext.

use super::proto::key_management_service_server::{
    KeyManagementService, KeyManagementServiceServer,
};
use super::proto::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status};

pub struct State {
    pub version: String,
    pub healthz: String,
    pub key_id: String,
    pub annotation: String,
    /// Status does not answer.
    pub hangs: bool,
    wrapped: Vec<(EncryptResponse, Vec<u8>)>,
}

#[derive(Clone)]
pub struct MockPlugin(Arc<Mutex<State>>);

impl Default for MockPlugin {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State {
            version: "v2".to_owned(),
            healthz: "ok".to_owned(),
            key_id: "key-1".to_owned(),
            annotation: "mock.example.com".to_owned(),
            hangs: false,
            wrapped: Vec::new(),
        })))
    }
}

impl MockPlugin {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Serves until the task is aborted.
    pub fn serve(&self, socket: &Path) -> JoinHandle<()> {
        let _ = std::fs::remove_file(socket);
        let incoming = UnixListenerStream::new(UnixListener::bind(socket).unwrap());
        let service = KeyManagementServiceServer::new(self.clone());
        let server = tonic::transport::Server::builder();
        tokio::spawn(async move { server.serve_with_incoming(service, incoming).await.unwrap() })
    }
}

#[tonic::async_trait]
impl KeyManagementService for MockPlugin {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let hangs = self.state().hangs;
        if hangs {
            std::future::pending::<()>().await;
        }
        let state = self.state();
        Ok(Response::new(StatusResponse {
            version: state.version.clone(),
            healthz: state.healthz.clone(),
            key_id: state.key_id.clone(),
        }))
    }

    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        let (request, mut state) = (request.into_inner(), self.state());
        let answer = EncryptResponse {
            ciphertext: state.wrapped.len().to_string().into(),
            key_id: state.key_id.clone(),
            annotations: [(state.annotation.clone(), request.uid.into())].into(),
        };
        state.wrapped.push((answer.clone(), request.plaintext));
        Ok(Response::new(answer))
    }

    async fn decrypt(
        &self,
        request: Request<DecryptRequest>,
    ) -> Result<Response<DecryptResponse>, Status> {
        let (request, state) = (request.into_inner(), self.state());
        let asked = EncryptResponse {
            ciphertext: request.ciphertext,
            key_id: request.key_id,
            annotations: request.annotations,
        };
        let found = state.wrapped.iter().find(|(known, _)| *known == asked);
        let (_, plaintext) = found.ok_or_else(|| Status::invalid_argument("unknown key"))?;
        let plaintext = plaintext.clone();
        Ok(Response::new(DecryptResponse { plaintext }))
    }
}
