//! Serves HTTP/1 or HTTP/2 on one connection, and closes it when it is silent.
//!
//! A request is in flight until its response body ends, so a watch is never idle. An upgrade hands the socket to another task
//! and ends this one, so no timeout applies to an upgraded connection.

use super::activity::Activity;
use super::allowance::Allowance;
use super::body::ResponseBody;
use super::peer::Peer;
use super::{Drain, Limits, Listener, Socket, is_agent, route};
use apiserver::LongRunning;
use apiserver::request::Caller;
use futures::future::OptionFuture;
use http::Request;
use http_body::Body;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use std::convert::Infallible;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;

/// Requests in flight on one HTTP/2 connection (kube-apiserver: 250).
const STREAMS_MAX: u32 = 1_000;
/// The same for servers and agents. It is above the sum of the stream pools, so that a full pool delays no other call.
const MEMBER_STREAMS_MAX: u32 = 8_192;
/// What a client may send before it is read. Fixed, because an adaptive window costs a ping for nearly every message.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The URL and headers of one HTTP/2 request, as in kube-apiserver. A label selector can be long.
const HEADER_BYTES_MAX: u32 = 1 << 20;
/// The same for clients without a certificate, which may be anonymous: no more than HTTP/1 buffers. The window is kube-apiserver's
/// for a stream, and a URL has at most 64 KiB.
const UNCERTIFIED_WINDOW_BYTES: u32 = 256 << 10;
const UNCERTIFIED_HEADER_BYTES_MAX: u32 = 128 << 10;
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// A stale server still answers the requests that a new connection sends in this time.
const STALE_CONNECTION_LIFETIME: Duration = Duration::from_millis(900);

/// The other end of a connection.
pub(super) struct Client {
    pub caller: Caller,
    /// Set if the certificate is a server's.
    pub peer: Option<Peer>,
    /// Set if there is no certificate.
    pub allowance: Option<Arc<Allowance>>,
}

pub(super) async fn serve(
    listener: Arc<Listener>,
    stream: TlsStream<Socket>,
    client: Client,
    evicted: WaitForCancellationFutureOwned,
) {
    let (limits, address) = (listener.limits, client.caller.address);
    let (peer, replica) = (client.peer.clone(), listener.services.replica.clone());
    let certificate = client.caller.certificate.as_deref();
    let is_member = peer.is_some() || certificate.is_some_and(is_agent);
    let drain = if is_member {
        Drain::default()
    } else {
        listener.services.drain.clone()
    };
    let local = stream.get_ref().0.get_ref().local_addr().ok();
    let draining = drain.token(local.map(|local| local.ip().to_canonical()));
    let _connected = drain.connections.token();
    if draining.is_cancelled() {
        return;
    }
    let stopping = draining.clone();
    let activity = Activity::new();
    let mut builder = builder(&limits, client.allowance.is_none());
    if is_member {
        builder.http2().max_concurrent_streams(MEMBER_STREAMS_MAX);
    }
    let used_up = client.allowance.as_deref().map(Allowance::used_up);
    let requests = activity.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (in_flight, awaited) = (requests.begin(), drain.requests.token());
        let stopping = stopping.clone();
        let admitted = client.allowance.as_ref().map(|it| it.admit(&mut request));
        let (answering, pass, is_admitted) = match admitted.transpose() {
            Ok(pass) => {
                let answering = route::route(&listener, &client, request, pass.clone());
                (answering, pass, true)
            }
            Err(code) => (route::refuse(code), None, false),
        };
        async move {
            let response = answering.await;
            let anonymous = pass.filter(|pass| !pass.is_authenticated());
            if let Some(pass) = &anonymous {
                pass.charge(response.body().size_hint().lower() as usize);
            }
            // An anonymous client gets no long response, and must not stay active by not reading a short one.
            let _in_flight = (is_admitted && anonymous.is_none()).then_some(in_flight);
            let endless = response.extensions().get::<LongRunning>().copied();
            Ok::<_, Infallible>(response.map(|body| {
                ResponseBody {
                    body,
                    _in_flight,
                    _pass: anonymous,
                    _awaited: endless.is_none().then_some(awaited),
                    until: (endless == Some(LongRunning::Watch))
                        .then(|| Box::pin(stopping.cancelled_owned())),
                }
            }))
        }
    });
    let http = builder
        .serve_connection_with_upgrades(TokioIo::new(stream), service)
        .into_owned();

    let mut http = pin!(http);
    let idle = async {
        let timeout = limits.first_request_timeout;
        match (activity.has_request_within(timeout).await, &peer) {
            (false, _) => {}
            (true, None) => activity.idle_for(limits.idle_timeout).await,
            // A peer's connection for large messages is idle for hours and must not close under the next one.
            (true, Some(_)) => pending().await,
        }
    };
    // A client behind a load balancer then dials again, and gets another server.
    let stale = async {
        sleep(STALE_CONNECTION_LIFETIME).await;
        replica.stale().await;
    };
    let closing = async {
        tokio::select! {
            biased;
            ended = http.as_mut() => return ended.err(),
            () = idle => {}
            () = draining.cancelled() => {}
            () = stale, if peer.is_none() => {}
            Some(()) = OptionFuture::from(used_up) => {}
        }
        http.as_mut().graceful_shutdown();
        let still_idle = async {
            sleep(limits.close_timeout).await;
            activity.idle_for(limits.close_timeout).await;
        };
        tokio::select! {
            biased;
            ended = http => ended.err(),
            () = still_idle => None,
        }
    };
    let identity_changed = async {
        match &peer {
            Some(peer) => peer.changed(&replica).await,
            None => pending().await,
        }
    };
    tokio::select! {
        biased;
        error = closing => if let Some(error) = error {
            // A client that goes away is no error.
            tracing::debug!(remote = %address, %error, "connection ended");
        },
        () = evicted => tracing::debug!(remote = %address, "evicted a connection"),
        () = identity_changed => {}
    }
}

fn builder(limits: &Limits, has_certificate: bool) -> auto::Builder<TokioExecutor> {
    let (header_bytes, stream_window, connection_window) = if has_certificate {
        (
            HEADER_BYTES_MAX,
            STREAM_WINDOW_BYTES,
            CONNECTION_WINDOW_BYTES,
        )
    } else {
        let window = UNCERTIFIED_WINDOW_BYTES;
        (UNCERTIFIED_HEADER_BYTES_MAX, window, window)
    };
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(header_bytes)
        .initial_stream_window_size(stream_window)
        .initial_connection_window_size(connection_window)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}
