//! Adapts a [`Handler`] to tonic's unary and server-streaming services.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use futures::StreamExt;
use seams::{ByteStream, Handler, NetworkError, PeerIdentity, Refusal, RefusalCode};
use tonic::{Request, Response, Status};

use crate::status::refuse;

/// The handler of incoming calls, once it is registered.
pub(crate) type Handlers = Arc<RwLock<Option<Arc<dyn Handler>>>>;

pub(crate) fn handler(handlers: &Handlers) -> Result<Arc<dyn Handler>, Refusal> {
    let handler = handlers
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    let starting = || Refusal::new(RefusalCode::Unavailable, "this server is starting");
    handler.ok_or_else(starting)
}

pub(crate) struct Incoming {
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) from: PeerIdentity,
    pub(crate) method: String,
}

pub(crate) type ResponseFuture<T> =
    Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send>>;

impl tonic::server::UnaryService<Bytes> for Incoming {
    type Response = Bytes;
    type Future = ResponseFuture<Bytes>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (handler, from, method) =
            (self.handler.clone(), self.from.clone(), self.method.clone());
        Box::pin(async move {
            handler
                .call(&from, &method, request.into_inner())
                .await
                .map(Response::new)
                .map_err(refuse)
        })
    }
}

pub(crate) struct IncomingStream(pub Incoming);

pub(crate) type Chunks = Pin<Box<dyn futures::Stream<Item = Result<Bytes, Status>> + Send>>;

impl tonic::server::ServerStreamingService<Bytes> for IncomingStream {
    type Response = Bytes;
    type ResponseStream = Chunks;
    type Future = ResponseFuture<Chunks>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (handler, from, method) = (
            self.0.handler.clone(),
            self.0.from.clone(),
            self.0.method.clone(),
        );
        Box::pin(async move {
            let chunks = handler
                .stream(&from, &method, request.into_inner())
                .await
                .map_err(refuse)?;
            Ok(respond(chunks))
        })
    }
}

pub(crate) fn respond(chunks: ByteStream) -> Response<Chunks> {
    let failed = |error: NetworkError| refuse(Refusal::new(RefusalCode::Failed, error.to_string()));
    Response::new(Box::pin(chunks.map(move |chunk| chunk.map_err(failed))))
}
