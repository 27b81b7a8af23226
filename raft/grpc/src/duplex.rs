//! Duplex streams between servers, each one bidirectional gRPC call.

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use seams::{ByteStream, NetworkError, Peer};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::codec::RawCodec;
use crate::handler::{Chunks, Incoming, ResponseFuture, respond};
use crate::paths::{DUPLEX_PATH, path};
use crate::status::{cause, failure, refuse};

pub(crate) async fn open(
    mut client: Grpc<Channel>,
    to: &Peer,
    method: &'static str,
    outgoing: BoxStream<'static, Bytes>,
) -> Result<ByteStream, NetworkError> {
    let request = Request::new(Outgoing(outgoing));
    let answer = client.streaming(request, path(DUPLEX_PATH, method), RawCodec::<Bytes>::new());
    let chunks = answer.await.map_err(|status| failure(to, &status))?;
    let to = to.clone();
    let chunks = chunks.into_inner();
    Ok(Box::pin(
        chunks.map_err(move |status| failure(&to, &status)),
    ))
}

/// Hides the trait object's lifetime, with which the compiler cannot prove that the call is `Send`.
struct Outgoing(BoxStream<'static, Bytes>);

impl futures::Stream for Outgoing {
    type Item = Bytes;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Bytes>> {
        self.0.as_mut().poll_next(context)
    }
}

/// The receiving side.
pub(crate) struct Service(pub Incoming);

impl tonic::server::StreamingService<Bytes> for Service {
    type Response = Bytes;
    type ResponseStream = Chunks;
    type Future = ResponseFuture<Chunks>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let handler = self.0.handler.clone();
        let (from, method) = (self.0.from.clone(), self.0.method.clone());
        let peer = from.name.clone();
        let broken = move |status: tonic::Status| NetworkError::Unreachable {
            peer: peer.clone(),
            reason: cause(&status),
        };
        let incoming: ByteStream = Box::pin(request.into_inner().map_err(broken));
        Box::pin(async move {
            let chunks = handler.duplex(&from, &method, incoming).await;
            chunks.map(respond).map_err(refuse)
        })
    }
}
