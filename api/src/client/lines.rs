//! An answer that comes in lines of JSON for as long as the work takes. Empty ones say that it goes on.

use std::time::Duration;

use http::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::Value;

use super::error::Failure;
use super::server::Server;

/// Some times what a server lets pass between two lines.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// An event's objects, each with what changed in it.
const MAX_LINE_BYTES: usize = 64 << 20;

pub struct Lines<'a> {
    server: &'a Server,
    body: Incoming,
    buffer: Vec<u8>,
    /// So much of the buffer has no end of a line in it.
    looked_at: usize,
}

impl<'a> Lines<'a> {
    pub fn new(server: &'a Server, answer: Response<Incoming>) -> Self {
        Self {
            server,
            body: answer.into_body(),
            buffer: Vec::new(),
            looked_at: 0,
        }
    }

    /// The next line that says something; None: it has ended.
    pub async fn next(&mut self) -> Result<Option<Value>, Failure> {
        loop {
            let rest = &self.buffer[self.looked_at..];
            if let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=self.looked_at + end).collect();
                self.looked_at = 0;
                if line.len() > 1 {
                    return self.read(&line).map(Some);
                }
                continue;
            }
            self.looked_at = self.buffer.len();
            if self.buffer.len() > MAX_LINE_BYTES {
                return Err(self.server.unreadable("a line exceeds the size limit"));
            }
            let frame = tokio::time::timeout(SILENCE_LIMIT, self.body.frame()).await;
            let frame = frame.map_err(|_| {
                let silence = format!("no data received for {} s", SILENCE_LIMIT.as_secs());
                self.server.unreachable(true, silence)
            })?;
            let Some(frame) = frame else {
                let last = std::mem::take(&mut self.buffer);
                self.looked_at = 0;
                return (!last.is_empty()).then(|| self.read(&last)).transpose();
            };
            let frame = frame.map_err(|error| self.server.unreadable(error))?;
            let data = frame.data_ref().map(|data| &data[..]);
            self.buffer.extend_from_slice(data.unwrap_or_default());
        }
    }

    fn read(&self, line: &[u8]) -> Result<Value, Failure> {
        serde_json::from_slice(line).map_err(|error| self.server.unreadable(error))
    }
}
