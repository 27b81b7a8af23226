//! A KMS plugin that wraps a key by reversing its bytes.

use security::kms::proto::key_management_service_server::{
    KeyManagementService, KeyManagementServiceServer,
};
use security::kms::proto::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, StatusRequest, StatusResponse,
};
use std::path::Path;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status};

/// The ids of the plugin's keys.
#[derive(Clone, Copy)]
pub(crate) struct Keys {
    pub in_status: &'static str,
    pub encrypting: &'static str,
    pub destroyed: &'static str,
}

struct Plugin(watch::Receiver<Keys>);

/// Serves until the runtime ends, and returns the endpoint.
pub(crate) fn serve(socket: &Path) -> (String, watch::Sender<Keys>) {
    let (keys, current) = watch::channel(Keys {
        in_status: "key-1",
        encrypting: "key-1",
        destroyed: "",
    });
    let incoming = UnixListenerStream::new(UnixListener::bind(socket).unwrap());
    let service = KeyManagementServiceServer::new(Plugin(current));
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
    (format!("unix://{}", socket.display()), keys)
}

#[tonic::async_trait]
impl KeyManagementService for Plugin {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        Ok(Response::new(StatusResponse {
            version: "v2".to_owned(),
            healthz: "ok".to_owned(),
            key_id: self.0.borrow().in_status.to_owned(),
        }))
    }

    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        Ok(Response::new(EncryptResponse {
            ciphertext: request.into_inner().plaintext.into_iter().rev().collect(),
            key_id: self.0.borrow().encrypting.to_owned(),
            annotations: Default::default(),
        }))
    }

    async fn decrypt(
        &self,
        request: Request<DecryptRequest>,
    ) -> Result<Response<DecryptResponse>, Status> {
        if request.get_ref().key_id == self.0.borrow().destroyed {
            return Err(Status::not_found("no such key"));
        }
        let plaintext = request.into_inner().ciphertext.into_iter().rev().collect();
        Ok(Response::new(DecryptResponse { plaintext }))
    }
}
