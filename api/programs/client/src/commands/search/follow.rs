//! Follows a search. When a server fails, it resumes on the next one from the last page's token, so no change is lost or repeated.

use std::time::Duration;

use anyhow::{Result, anyhow};
use http::{Method, StatusCode};
use protocol::{Change, ChangePage, FollowLine, Received};

use super::{MAX_PAGE, Search};
use crate::commands::resource::escape;
use crate::rest::{Lines, RequestError, Server};

/// Connections in a row that may fail without delivering a page.
const MAX_FAILURES: usize = 60;
const RETRY_DELAY: Duration = Duration::from_millis(500);

struct Position {
    /// The query parameter that says where to resume.
    parameter: String,
    failures: usize,
}

impl Search<'_> {
    /// Passes each page of changes from a continue token on to `show`. Returns only with an error.
    pub async fn follow(
        &self,
        token: &str,
        show: &mut dyn FnMut(ChangePage<Received<Change>>) -> Result<()>,
    ) -> Result<()> {
        let mut position = Position {
            parameter: format!("continue={}", escape(token)),
            failures: 0,
        };
        loop {
            for server in self.client.failover_order() {
                let failure = self.stream(server, &mut position, show).await?;
                position.failures += 1;
                if is_final(&failure) || position.failures >= MAX_FAILURES {
                    return Err(anyhow!(failure).context("failed to follow history"));
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Reads one server's stream, and returns why it ended.
    async fn stream(
        &self,
        server: &Server,
        position: &mut Position,
        show: &mut dyn FnMut(ChangePage<Received<Change>>) -> Result<()>,
    ) -> Result<RequestError> {
        let path = format!(
            "/reckon/v1/changes?follow=true&limit={MAX_PAGE}&{}{}",
            position.parameter, self.filters
        );
        let mut lines = match server.send(Method::GET, &path).await {
            Ok(response) => Lines::new(server, response),
            Err(failure) => return Ok(failure),
        };
        loop {
            let page = match lines.next().await {
                Ok(Some(FollowLine::Page(page))) => page,
                Ok(Some(FollowLine::Error(status))) => {
                    return Ok(RequestError::from_stream(&status));
                }
                Ok(None) => return Ok(server.unreachable(true, "the stream ended")),
                Err(failure) => return Ok(failure),
            };
            let token = page.token.as_deref().unwrap_or_default();
            position.parameter = format!("continue={}", escape(token));
            position.failures = 0;
            show(page)?;
        }
    }
}

/// Whether every server would answer the same.
fn is_final(failure: &RequestError) -> bool {
    matches!(failure, RequestError::Rejected { code, .. } if code.is_client_error() && *code != StatusCode::TOO_MANY_REQUESTS)
}
