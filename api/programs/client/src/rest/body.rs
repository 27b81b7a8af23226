//! A response's body, which fails if its server freezes.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::error::RequestError;
use super::server::{FROZEN, Server};
use super::transport::RootCause;

pub struct ResponseBody {
    incoming: Incoming,
    server: Server,
    /// Set only while a frame is awaited, because a reader's own pause says nothing about the server.
    frozen: Option<BoxFuture<'static, ()>>,
}

impl ResponseBody {
    pub(super) fn new(incoming: Incoming, server: Server) -> Self {
        Self {
            incoming,
            server,
            frozen: None,
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = RequestError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RequestError>>> {
        let Self {
            incoming,
            server,
            frozen,
        } = self.get_mut();

        let outcome = match Pin::new(incoming).poll_frame(context) {
            Poll::Ready(None) => None,
            Poll::Ready(Some(Ok(frame))) => {
                server.liveness.note_heard();
                Some(Ok(frame))
            }
            Poll::Ready(Some(Err(error))) => Some(Err(server.unreachable(true, RootCause(&error)))),
            Poll::Pending => {
                let start = || server.liveness.clone().until_frozen().boxed();
                ready!(frozen.get_or_insert_with(start).poll_unpin(context));
                Some(Err(server.unreachable(true, FROZEN)))
            }
        };
        *frozen = None;
        Poll::Ready(outcome)
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
