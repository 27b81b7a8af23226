//! Request bodies bounded in size and time, and response bodies that keep their request in flight.

use super::activity::InFlight;
use super::allowance::Pass;
use apiserver::request::limits::BodyLimit;
use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tokio_util::task::task_tracker::TaskTrackerToken;

pub(super) struct RequestBody {
    body: Incoming,
    bytes_read: usize,
    anonymous_limit: usize,
    /// Set if the client has no certificate.
    pass: Option<Arc<Pass>>,
    timeout: Option<Duration>,
    /// Started by the first wait, so that a body that is already there needs no timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl RequestBody {
    pub fn around(
        request: Request<Incoming>,
        pass: Option<Arc<Pass>>,
        timeout: Option<Duration>,
    ) -> Request<Self> {
        let anonymous_limit = BodyLimit::of(request.uri().path()).anonymous;
        request.map(|body| Self {
            body,
            bytes_read: 0,
            anonymous_limit,
            pass,
            timeout,
            timer: None,
        })
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
            let Some(timeout) = self.timeout else {
                return Poll::Pending;
            };
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(timeout)));
            ready!(timer.as_mut().poll(context));
            let error = io::Error::other("the request body did not arrive in time");
            return Poll::Ready(Some(Err(error)));
        };
        if let Some(Ok(frame)) = &frame {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            self.bytes_read = self.bytes_read.saturating_add(bytes);
            let is_anonymous = |pass: &Pass| !pass.is_authenticated();
            if self.bytes_read > self.anonymous_limit
                && self.pass.as_deref().is_some_and(is_anonymous)
            {
                let error = "the request body is too large for an anonymous client";
                return Poll::Ready(Some(Err(io::Error::other(error))));
            }
        }
        Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(super) struct ResponseBody {
    pub body: apiserver::response::Body,
    pub _in_flight: Option<InFlight>,
    pub _pass: Option<Arc<Pass>>,
    /// Makes a stopping server wait for this response.
    pub _awaited: Option<TaskTrackerToken>,
    /// Ends a watch early.
    pub until: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if let Some(until) = &mut self.until
            && until.as_mut().poll(context).is_ready()
        {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
