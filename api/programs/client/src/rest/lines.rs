//! Reads a streamed response of JSON lines. Empty lines are keep-alives.

use std::time::Duration;

use http::Response;
use http_body_util::BodyExt;
use serde::de::DeserializeOwned;

use super::body::ResponseBody;
use super::error::RequestError;
use super::server::Server;

/// Several times the server's keep-alive interval.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// One line holds all objects of an event, each with its diff.
const MAX_LINE_BYTES: usize = 64 << 20;

pub struct Lines<'a> {
    server: &'a Server,
    body: ResponseBody,
    buffer: Vec<u8>,
    /// The length of the buffer's prefix that is known to contain no newline.
    scanned: usize,
}

impl<'a> Lines<'a> {
    pub fn new(server: &'a Server, answer: Response<ResponseBody>) -> Self {
        Self {
            server,
            body: answer.into_body(),
            buffer: Vec::new(),
            scanned: 0,
        }
    }

    /// The next non-empty line, or `None` at the end of the stream.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, RequestError> {
        loop {
            let rest = &self.buffer[self.scanned..];
            if let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=self.scanned + end).collect();
                self.scanned = 0;
                if line.len() > 1 {
                    return self.server.decode(&line).map(Some);
                }
                continue;
            }
            self.scanned = self.buffer.len();
            if self.buffer.len() > MAX_LINE_BYTES {
                return Err(self
                    .server
                    .invalid_response("a line exceeds the size limit"));
            }
            let frame = tokio::time::timeout(IDLE_TIMEOUT, self.body.frame()).await;
            let frame = frame.map_err(|_| {
                let silence = format!("no data received for {} s", IDLE_TIMEOUT.as_secs());
                self.server.unreachable(true, silence)
            })?;
            let Some(frame) = frame else {
                let last = std::mem::take(&mut self.buffer);
                self.scanned = 0;
                return (!last.is_empty())
                    .then(|| self.server.decode(&last))
                    .transpose();
            };
            let frame = frame?;
            let data = frame.data_ref().map(|data| &data[..]);
            self.buffer.extend_from_slice(data.unwrap_or_default());
        }
    }
}
