//! The tower service that routes incoming peer requests by path.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use seams::{MESSAGE_BYTES_MAX, PeerIdentity, Refusal, RefusalCode};

use crate::codec::RawCodec;
use crate::duplex;
use crate::handler::{Handlers, Incoming, IncomingStream, handler};
use crate::multiplex::{Frame, MultiplexService};
use crate::paths::{CALL_PATH, CALLS_PATH, DUPLEX_PATH, STREAM_PATH};
use crate::status::refuse;

/// The receiving side, a tower service to be mounted under [`crate::PEER_PATH_PREFIX`].
#[derive(Clone)]
pub struct PeerService {
    pub(crate) handlers: Handlers,
}

impl PeerService {
    async fn answer<B>(self, request: http::Request<B>) -> http::Response<tonic::body::Body>
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
    {
        let Some(from) = request.extensions().get::<PeerIdentity>().cloned() else {
            return refuse(Refusal::new(
                RefusalCode::Forbidden,
                "not a server of this cluster: the client certificate needs O=system:reckon:servers",
            ))
            .into_http();
        };
        let handler = match handler(&self.handlers) {
            Ok(handler) => handler,
            Err(refusal) => return refuse(refusal).into_http(),
        };
        let path = request.uri().path().to_owned();
        if path.starts_with(CALLS_PATH) {
            let handlers = self.handlers.clone();
            return tonic::server::Grpc::new(RawCodec::<Frame>::new())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX)
                .streaming(MultiplexService { handlers, from }, request)
                .await;
        }
        let mut server = tonic::server::Grpc::new(RawCodec::<Bytes>::new())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        if let Some(method) = path.strip_prefix(CALL_PATH) {
            server
                .unary(
                    Incoming {
                        handler,
                        from,
                        method: method.to_owned(),
                    },
                    request,
                )
                .await
        } else if let Some(method) = path.strip_prefix(STREAM_PATH) {
            server
                .server_streaming(
                    IncomingStream(Incoming {
                        handler,
                        from,
                        method: method.to_owned(),
                    }),
                    request,
                )
                .await
        } else if let Some(method) = path.strip_prefix(DUPLEX_PATH) {
            let incoming = Incoming {
                handler,
                from,
                method: method.to_owned(),
            };
            server.streaming(duplex::Service(incoming), request).await
        } else {
            refuse(Refusal::new(RefusalCode::UnknownMethod, path)).into_http()
        }
    }
}

impl<B> tower::Service<http::Request<B>> for PeerService
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
{
    type Response = http::Response<tonic::body::Body>;
    type Error = std::convert::Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move { Ok(service.answer(request).await) })
    }
}
