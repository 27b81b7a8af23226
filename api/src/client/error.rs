//! Why a request failed, and whether it may be sent to another server.

use http::StatusCode;
use serde_json::Value;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum Failure {
    #[error("{server} ({url}) {}: {reason}", if *.connected { "did not respond" } else { "is unreachable" })]
    Unreachable {
        server: String,
        url: String,
        reason: String,
        /// It was: what was asked may have been done.
        connected: bool,
    },
    /// A Kubernetes Status, said as kubectl says it.
    #[error("server responded ({reason}): {message}")]
    Refused {
        code: StatusCode,
        reason: String,
        message: String,
    },
    /// It has done nothing, and will not: another may.
    #[error("{message}")]
    Diverged { message: String },
    #[error("invalid response from {server}: {reason}")]
    Unreadable { server: String, reason: String },
}

/// Whether what was asked of one server, which may have done it, can be asked of another.
#[derive(Clone, Copy)]
pub(super) enum Again {
    Harmless,
    Harmful,
}

impl Failure {
    /// What a server refuses with, a Kubernetes Status as a rule.
    pub fn refused(code: StatusCode, status: &Value, body: &[u8]) -> Self {
        let text = |field: &str| {
            status
                .get(field)
                .and_then(Value::as_str)
                .map(str::to_string)
        };
        if status["details"]["causes"][0]["reason"] == "Diverged" {
            let message = text("message").unwrap_or_default();
            return Self::Diverged { message };
        }
        Self::Refused {
            code,
            reason: text("reason")
                .filter(|reason| !reason.is_empty())
                .unwrap_or_else(|| code.to_string()),
            message: text("message")
                .unwrap_or_else(|| String::from_utf8_lossy(body).trim().to_string()),
        }
    }

    /// Whether another server is to be asked.
    pub(super) fn passes_on(&self, again: Again) -> bool {
        match (self, again) {
            (Self::Diverged { .. }, _) => true,
            (Self::Unreachable { .. }, Again::Harmless) => true,
            (Self::Unreachable { connected, .. }, Again::Harmful) => !connected,
            // It is cut off from the leader, or behind what was asked for: others need not be.
            (Self::Refused { code, .. }, Again::Harmless) => matches!(
                *code,
                StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
            ),
            (Self::Refused { .. }, Again::Harmful) | (Self::Unreadable { .. }, _) => false,
        }
    }

    /// Which of two is told, where one server after the other was passed over: that a majority is missing says more than that one of
    /// those that are missing cannot be reached.
    pub fn told_after(self, before: Option<Self>) -> Self {
        match before {
            Some(refused @ Self::Refused { .. }) => refused,
            _ => self,
        }
    }
}
