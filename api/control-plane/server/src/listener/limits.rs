//! How many connections each class of client may hold, and for how long they may be silent.

use nix::sys::resource::{Resource, getrlimit};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections whose TLS handshake has not finished.
    pub handshakes: usize,
    /// Connections without a client certificate.
    pub anonymous: usize,
    pub users: usize,
    pub agents: usize,
    pub peers: usize,
    pub handshake_timeout: Duration,
    /// From the end of the handshake to the headers of the first request.
    pub first_request_timeout: Duration,
    /// Without a request in flight, as in kube-apiserver. HTTP/1 has the shorter `header_timeout`.
    pub idle_timeout: Duration,
    /// HTTP/1: from the end of a response to the end of the next request's headers.
    pub header_timeout: Duration,
    /// From asking an idle client to leave (GOAWAY) to closing its connection.
    pub close_timeout: Duration,
    /// For the body of a gRPC call that does not stream. The API has its own deadline.
    pub body_timeout: Duration,
}

impl Limits {
    /// For this process's limit of open files, which opening the data directory has raised.
    pub fn of_process() -> Self {
        let open_files = getrlimit(Resource::RLIMIT_NOFILE).map_or(1_024, |(soft, _)| soft);
        Self::for_open_files(usize::try_from(open_files).unwrap_or(usize::MAX))
    }

    /// Unauthenticated connections get a small share, so that they cannot take the descriptors of peers and of the database.
    fn for_open_files(open_files: usize) -> Self {
        Self {
            handshakes: (open_files / 8).clamp(1, 4_096),
            anonymous: (open_files / 16).clamp(1, 1_024),
            users: 10_000,
            agents: 20_000,
            peers: 256,
            handshake_timeout: Duration::from_secs(10),
            first_request_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(90),
            header_timeout: Duration::from_secs(30),
            close_timeout: Duration::from_secs(5),
            body_timeout: apiserver::request::limits::REQUEST_TIMEOUT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_connections_get_a_small_share_of_the_open_files() {
        for (open_files, expected) in [(1_024, (128, 64)), (524_288, (4_096, 1_024))] {
            let limits = Limits::for_open_files(open_files);
            assert_eq!((limits.handshakes, limits.anonymous), expected);
        }
    }
}
