//! Connects to the first of a Service's endpoints that answers. No request is sent before, so trying another repeats nothing.

use std::time::Duration;

use apiserver::node_streams::{NodeStreams, StreamError};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use super::{Connection, Via, secure};

/// An attempt that takes longer goes on beside the next.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long an agent may take to come back, if no other endpoint answers. It is below a webhook's default timeout.
const AGENT_WAIT: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_millis(200);

/// Includes the TLS handshake with a peer whose certificate names `host`.
pub async fn connect_any(
    endpoints: &[Via],
    nodes: &dyn NodeStreams,
    connector: &TlsConnector,
    host: &str,
) -> Result<Box<dyn Connection>, String> {
    let connect = |index: usize| async move {
        let stream = endpoints[index].clone().connect(nodes).await?;
        secure(connector, host, stream)
            .await
            .map_err(StreamError::unavailable)
    };
    first_success(endpoints.len(), connect)
        .await
        .map_err(|error| error.message)
}

async fn first_success<T, F: Future<Output = Result<T, StreamError>>>(
    count: usize,
    connect: impl Fn(usize) -> F,
) -> Result<T, StreamError> {
    let deadline = Instant::now() + AGENT_WAIT;
    let attempt = |index: usize, is_retry: bool| {
        let connecting = connect(index);
        async move {
            if is_retry {
                sleep(RETRY).await;
            }
            (index, connecting.await)
        }
    };
    let mut untried = 0..count;
    let mut attempts = FuturesUnordered::new();
    let mut last = StreamError::unavailable("no endpoints available");
    loop {
        attempts.extend(untried.next().map(|index| attempt(index, false)));
        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some((_, Ok(connection)))) => return Ok(connection),
            Ok(Some((index, Err(error)))) => {
                if error.code == StreamError::AGENT_AWAY && Instant::now() < deadline {
                    attempts.push(attempt(index, true));
                }
                last = error;
            }
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_fails_only_if_no_endpoint_answers() {
        for (endpoints, expected, elapsed_ms) in [
            (&["up", "up"][..], Some(0), 0),
            (&["refuses", "away", "up"], Some(2), 0),
            (&["hangs", "up"], Some(1), 500),
            (&["restarts", "refuses"], Some(0), 3_000),
            (&["refuses", "refuses"], None, 0),
            (&["away"], None, 8_000),
        ] {
            let begin = Instant::now();
            let connect = |index: usize| async move {
                match endpoints[index] {
                    "up" => Ok(index),
                    "restarts" if begin.elapsed().as_secs() >= 3 => Ok(index),
                    "hangs" => std::future::pending().await,
                    "refuses" => Err(StreamError::unavailable("refused")),
                    _ => Err(StreamError {
                        code: StreamError::AGENT_AWAY,
                        message: String::new(),
                    }),
                }
            };
            let outcome = first_success(endpoints.len(), connect).await.ok();
            assert_eq!(
                (outcome, begin.elapsed().as_millis()),
                (expected, elapsed_ms),
                "{endpoints:?}"
            );
        }
    }
}
