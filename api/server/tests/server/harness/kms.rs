//! A KMS plugin that wraps a key by reversing its bytes.

use security::kms::proto::key_management_service_server::{
    KeyManagementService, KeyManagementServiceServer,
};
use security::kms::proto::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};
use std::path::Path;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status};

const KEY_ID: &str = "key-1";

struct Plugin;

/// Serves until the runtime ends, and returns the endpoint.
pub(crate) fn serve(socket: &Path) -> String {
    let incoming = UnixListenerStream::new(UnixListener::bind(socket).unwrap());
    let service = KeyManagementServiceServer::new(Plugin);
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
    format!("unix://{}", socket.display())
}

#[tonic::async_trait]
impl KeyManagementService for Plugin {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        Ok(Response::new(StatusResponse {
            version: "v2".to_owned(),
            healthz: "ok".to_owned(),
            key_id: KEY_ID.to_owned(),
        }))
    }

    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        Ok(Response::new(EncryptResponse {
            ciphertext: request.into_inner().plaintext.into_iter().rev().collect(),
            key_id: KEY_ID.to_owned(),
            annotations: Default::default(),
        }))
    }

    async fn decrypt(
        &self,
        request: Request<DecryptRequest>,
    ) -> Result<Response<DecryptResponse>, Status> {
        let plaintext = request.into_inner().ciphertext.into_iter().rev().collect();
        Ok(Response::new(DecryptResponse { plaintext }))
    }
}
