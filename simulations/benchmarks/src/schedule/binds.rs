//! Counts binds as a client sees them: by a watch of the pods that have a node.

use crate::api::Api;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A run fails if no pod is bound for this long.
const STALL_LIMIT: Duration = Duration::from_secs(120);

pub(super) struct Binds {
    watch: Incoming,
    /// The start of a line whose end has not arrived.
    partial: Vec<u8>,
    last: Instant,
}

impl Binds {
    /// Watches the pods whose label `role` has this value.
    pub async fn watch(api: &Api, server: usize, role: &str) -> Result<Self> {
        let path = format!(
            "{}?watch=true&timeoutSeconds=3600&labelSelector=role%3D{role}&fieldSelector=spec.nodeName!%3D",
            super::pods_path()
        );
        let (status, watch) = api.open(server, Method::GET, &path, Bytes::new()).await?;
        ensure!(status == StatusCode::OK, "the watch failed with {status}");
        Ok(Self {
            watch,
            partial: Vec::new(),
            last: Instant::now(),
        })
    }

    /// Waits for this many further binds, and returns the longest time without one.
    pub async fn wait_for(&mut self, count: u64) -> Result<Duration> {
        let (mut seen, mut longest) = (0, Duration::ZERO);
        while seen < count {
            let stalled = || format!("the binds stopped after {seen} of {count} pods");
            let frame = timeout(STALL_LIMIT, self.watch.frame()).await;
            let frame = frame.ok().flatten().with_context(stalled)??;
            let added = count_added(&mut self.partial, frame.data_ref().map_or(&[], |data| data));
            if added > 0 {
                seen += added;
                longest = longest.max(self.last.elapsed());
                self.last = Instant::now();
            }
        }
        Ok(longest)
    }
}

/// Counts the ADDED events whose lines end in `data`.
fn count_added(partial: &mut Vec<u8>, data: &[u8]) -> u64 {
    partial.extend_from_slice(data);
    let (mut start, mut added) = (0, 0);
    for end in memchr::memchr_iter(b'\n', partial) {
        added += u64::from(partial[start..end].starts_with(br#"{"type":"ADDED""#));
        start = end + 1;
    }
    partial.drain(..start);
    added
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_an_event_that_is_split_over_frames_once() {
        let frames = [
            "{\"type\":\"ADDED\"}\n{\"type\":\"AD",
            "DED\"}",
            "\n{\"type\":\"MODIFIED\"}\n",
        ];
        let mut partial = Vec::new();
        let counts = frames.map(|frame| count_added(&mut partial, frame.as_bytes()));
        assert_eq!(counts, [1, 0, 1]);
    }
}
