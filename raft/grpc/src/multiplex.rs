//! Multiplexes unary calls over one long-lived bidirectional gRPC stream per connection.
//!
//! That saves each call an HTTP/2 stream with its headers and trailers. Responses come in any order. When the stream breaks, all pending calls
//! fail, and the next call opens another.
//!
//! ```text
//! frame    = call number u64, head length u8, head, body
//! request:  the head is the method; an empty head cancels the call. The number 0 marks a notification
//! response: with an empty head the body is the result; otherwise the head is the refusal's code and the body its message
//! ```

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes};
use futures::future::{AbortHandle, Abortable};
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use seams::{NetworkError, Peer, PeerIdentity, Refusal, RefusalCode};
use tokio::sync::{mpsc, oneshot};
use tonic::codec::{DecodeBuf, EncodeBuf};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::codec::{RawCodec, RawMessage};
use crate::handler::{Handlers, handler};
use crate::paths::{CALLS_PATH, path};
use crate::status::{code_from_wire, code_to_wire, failure};

/// The most calls that may be queued, or await responses, on one stream. Further calls fall back to unary gRPC.
const CALLS_MAX: usize = 1_024;

/// The number of a call that needs no response.
const NOTIFICATION: u64 = 0;

/// The client side, for one connection.
#[derive(Default)]
pub(crate) struct Multiplexer {
    stream: Mutex<Option<Arc<OpenStream>>>,
    /// Ensures that only one caller opens the stream.
    opening: tokio::sync::Mutex<()>,
}

/// An established stream and its pending calls.
struct OpenStream {
    /// Bounded by `CALLS_MAX` requests, plus one cancellation for each.
    requests: mpsc::UnboundedSender<Frame>,
    queued: Arc<AtomicUsize>,
    waiting: Arc<Mutex<PendingCalls>>,
}

#[derive(Default)]
struct PendingCalls {
    responses: BTreeMap<u64, oneshot::Sender<Result<Frame, NetworkError>>>,
    last_number: u64,
    ended: bool,
}

impl Multiplexer {
    /// Makes a call. `None` means that the stream is full, so the call was not sent and must fall back to unary gRPC.
    pub(crate) async fn call(
        &self,
        to: &Peer,
        method: &'static str,
        body: &Bytes,
        connect: impl Future<Output = Result<tonic::client::Grpc<Channel>, NetworkError>>,
    ) -> Result<Option<Bytes>, NetworkError> {
        let open = match self.live_stream() {
            Some(open) => open,
            None => self.open(to, connect).await?,
        };
        let Some(outgoing) = open.start_call(method, body.clone()) else {
            return Ok(None);
        };
        let response = outgoing.response(to).await?;
        if response.head.is_empty() {
            return Ok(Some(response.body));
        }
        let code = std::str::from_utf8(&response.head)
            .ok()
            .and_then(code_from_wire);
        Err(NetworkError::Refused {
            peer: to.to_string(),
            code: code.unwrap_or(RefusalCode::Failed),
            message: String::from_utf8_lossy(&response.body).into_owned(),
        })
    }

    /// False if no stream is open, or its queue is full.
    pub(crate) fn notify(&self, method: &'static str, body: Bytes) -> bool {
        match self.live_stream() {
            Some(open) if open.queued.load(Ordering::Relaxed) < CALLS_MAX => {
                open.send(NOTIFICATION, method, body);
                true
            }
            Some(_) | None => false,
        }
    }

    fn live_stream(&self) -> Option<Arc<OpenStream>> {
        let mut stream = lock(&self.stream);
        stream.take_if(|open| lock(&open.waiting).ended);
        stream.clone()
    }

    async fn open(
        &self,
        to: &Peer,
        connect: impl Future<Output = Result<tonic::client::Grpc<Channel>, NetworkError>>,
    ) -> Result<Arc<OpenStream>, NetworkError> {
        let _guard = self.opening.lock().await;
        if let Some(open) = self.live_stream() {
            return Ok(open);
        }

        let mut client = connect.await?;
        let (requests, frames) = mpsc::unbounded_channel();
        let queued = Arc::<AtomicUsize>::default();
        let outgoing = RequestStream {
            frames,
            queued: queued.clone(),
        };
        let opened = client
            .streaming(
                Request::new(outgoing),
                path(CALLS_PATH, "all"),
                RawCodec::<Frame>::new(),
            )
            .await;
        let responses = opened.map_err(|status| failure(to, &status))?.into_inner();

        let waiting = Arc::<Mutex<PendingCalls>>::default();
        tokio::spawn(dispatch_responses(responses, waiting.clone(), to.clone()));
        let open = Arc::new(OpenStream {
            requests,
            queued,
            waiting,
        });
        *lock(&self.stream) = Some(open.clone());
        Ok(open)
    }
}

/// Delivers responses to their callers. It does not hold the request sender, so the stream ends when its connection is dropped.
async fn dispatch_responses(
    mut responses: Streaming<Frame>,
    waiting: Arc<Mutex<PendingCalls>>,
    from: Peer,
) {
    let reason = loop {
        match responses.message().await {
            Ok(Some(response)) => {
                let caller = lock(&waiting).responses.remove(&response.number);
                // The caller may have been cancelled.
                let _ = caller.map(|caller| caller.send(Ok(response)));
            }
            Ok(None) => {
                break NetworkError::Unreachable {
                    peer: from.to_string(),
                    reason: "the peer closed the connection".to_owned(),
                };
            }
            Err(status) => break failure(&from, &status),
        }
    };
    let responses = {
        let mut waiting = lock(&waiting);
        waiting.ended = true;
        std::mem::take(&mut waiting.responses)
    };
    for caller in responses.into_values() {
        let _ = caller.send(Err(reason.clone()));
    }
}

impl OpenStream {
    fn send(&self, number: u64, method: &'static str, body: Bytes) {
        self.queued.fetch_add(1, Ordering::Relaxed);
        let head = Bytes::from_static(method.as_bytes());
        let frame = Frame { number, head, body };
        // This fails only if the stream has ended, which fails the pending calls too.
        let _ = self.requests.send(frame);
    }

    fn start_call(self: Arc<Self>, method: &'static str, body: Bytes) -> Option<PendingCall> {
        let (sender, response) = oneshot::channel();
        let mut waiting = lock(&self.waiting);
        let queued = self.queued.load(Ordering::Relaxed);
        if waiting.responses.len().max(queued) >= CALLS_MAX {
            return None;
        }
        waiting.last_number += 1;
        let number = waiting.last_number;
        // If the stream has ended, dropping `sender` fails the call.
        if !waiting.ended {
            waiting.responses.insert(number, sender);
        }
        drop(waiting);
        self.send(number, method, body);
        Some(PendingCall {
            open: self,
            number,
            response,
        })
    }
}

/// A call in flight. Dropping it before the response cancels it on the peer.
struct PendingCall {
    open: Arc<OpenStream>,
    number: u64,
    response: oneshot::Receiver<Result<Frame, NetworkError>>,
}

impl PendingCall {
    async fn response(mut self, to: &Peer) -> Result<Frame, NetworkError> {
        match (&mut self.response).await {
            Ok(response) => response,
            Err(_) => Err(NetworkError::Unreachable {
                peer: to.to_string(),
                reason: "the connection was closed".to_owned(),
            }),
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        if lock(&self.open.waiting)
            .responses
            .remove(&self.number)
            .is_some()
        {
            let _ = self.open.requests.send(Frame {
                number: self.number,
                head: Bytes::new(),
                body: Bytes::new(),
            });
        }
    }
}

/// The outgoing frames, as the gRPC request's body.
struct RequestStream {
    frames: mpsc::UnboundedReceiver<Frame>,
    queued: Arc<AtomicUsize>,
}

impl Stream for RequestStream {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frame>> {
        let next = self.frames.poll_recv(context);
        if let Poll::Ready(Some(frame)) = &next
            && !frame.head.is_empty()
        {
            self.queued.fetch_sub(1, Ordering::Relaxed);
        }
        next
    }
}

/// The gRPC response's body. Polling it runs the handlers of the stream's calls.
pub(crate) struct ResponseStream {
    handlers: Handlers,
    from: PeerIdentity,
    requests: Streaming<Frame>,
    running: FuturesUnordered<Abortable<Running>>,
    by_number: BTreeMap<u64, AbortHandle>,
}

type Running = Pin<Box<dyn Future<Output = Frame> + Send>>;

impl ResponseStream {
    fn handle_frame(&mut self, request: Frame) {
        let Frame { number, head, body } = request;
        if head.is_empty() {
            if let Some(running) = self.by_number.remove(&number) {
                running.abort();
            }
            return;
        }
        let (handlers, from) = (self.handlers.clone(), self.from.clone());
        let response = async move {
            let method = std::str::from_utf8(&head).unwrap_or_default();
            let response = match handler(&handlers) {
                Ok(handler) => handler.call(&from, method, body).await,
                Err(refusal) => Err(refusal),
            };
            match response {
                Ok(body) => Frame {
                    number,
                    head: Bytes::new(),
                    body,
                },
                Err(Refusal { code, message }) => Frame {
                    number,
                    head: Bytes::from_static(code_to_wire(code).as_bytes()),
                    body: message.into(),
                },
            }
        };
        let (response, abort) = futures::future::abortable(Box::pin(response) as Running);
        self.by_number.insert(number, abort);
        self.running.push(response);
    }
}

impl Stream for ResponseStream {
    type Item = Result<Frame, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            while self.running.len() < CALLS_MAX {
                match self.requests.poll_next_unpin(context) {
                    Poll::Ready(Some(Ok(request))) => self.handle_frame(request),
                    // The caller has disconnected.
                    Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(None),
                    Poll::Pending => break,
                }
            }
            match self.running.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(response))) => {
                    self.by_number.remove(&response.number);
                    if response.number != NOTIFICATION {
                        return Poll::Ready(Some(Ok(response)));
                    }
                }
                Poll::Ready(Some(Err(futures::future::Aborted))) => {}
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// The receiving side of a stream.
pub(crate) struct MultiplexService {
    pub(crate) handlers: Handlers,
    pub(crate) from: PeerIdentity,
}

impl tonic::server::StreamingService<Frame> for MultiplexService {
    type Response = Frame;
    type ResponseStream = ResponseStream;
    type Future = std::future::Ready<Result<Response<ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Frame>>) -> Self::Future {
        std::future::ready(Ok(Response::new(ResponseStream {
            handlers: self.handlers.clone(),
            from: self.from.clone(),
            requests: request.into_inner(),
            running: FuturesUnordered::new(),
            by_number: BTreeMap::new(),
        })))
    }
}

/// A request or a response.
#[derive(Debug)]
pub(crate) struct Frame {
    number: u64,
    head: Bytes,
    body: Bytes,
}

impl RawMessage for Frame {
    fn put(self, into: &mut EncodeBuf<'_>) {
        into.reserve(9 + self.head.len() + self.body.len());
        into.put_u64_le(self.number);
        into.put_u8(self.head.len() as u8);
        into.put(self.head);
        into.put(self.body);
    }

    fn take(from: &mut DecodeBuf<'_>) -> Result<Self, Status> {
        let short = || Status::invalid_argument("truncated frame");
        if from.remaining() < 9 {
            return Err(short());
        }
        let (number, head) = (from.get_u64_le(), usize::from(from.get_u8()));
        if from.remaining() < head {
            return Err(short());
        }
        let head = from.copy_to_bytes(head);
        let body = from.copy_to_bytes(from.remaining());
        Ok(Self { number, head, body })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
