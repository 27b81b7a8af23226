//! Why a request failed, and whether it may be sent to another server.

use http::{Method, StatusCode};
use serde_json::Value;
use thiserror::Error;

/// How a server of 0.6 refuses a restore that has a confirmation, and the reason that such an error gets here.
const UNKNOWN_CONFIRMATION: &str = "invalid restore request: unknown field `confirmation`";
const CONFIRMATION_NOT_SUPPORTED: &str = "ConfirmationNotSupported";

#[derive(Debug, Error)]
pub enum RequestError {
    #[error("{server} ({url}) {}: {reason}", if *.connected { "did not respond" } else { "is unreachable" })]
    Unreachable {
        server: String,
        url: String,
        reason: String,
        /// The connection was established, so the request may have been applied.
        connected: bool,
    },
    /// The server responded with an error, usually a Kubernetes Status.
    #[error("server responded ({reason}): {message}")]
    Rejected {
        code: StatusCode,
        reason: String,
        message: String,
        /// The reason of the Status's first cause.
        cause: Option<String>,
    },
    /// The server is fenced and did not apply the request; another server may.
    #[error("{message}")]
    Diverged { message: String },
    #[error("invalid response from {server}: {reason}")]
    InvalidResponse { server: String, reason: String },
}

/// Whether a request that one server may have applied can be repeated on another.
#[derive(Clone, Copy)]
pub enum RequestKind {
    Idempotent,
    NonIdempotent,
}

impl RequestKind {
    pub(super) fn of(method: &Method) -> Self {
        if method.is_safe() {
            Self::Idempotent
        } else {
            Self::NonIdempotent
        }
    }
}

impl RequestError {
    /// Converts an error response. `body` is the message if `status` has none.
    pub fn from_status(code: StatusCode, status: &Value, body: &[u8]) -> Self {
        let text = |field: &str| {
            status
                .get(field)
                .and_then(Value::as_str)
                .map(str::to_string)
        };
        let cause = status["details"]["causes"][0]["reason"].as_str();
        if cause == Some("Diverged") {
            let message = text("message").unwrap_or_default();
            return Self::Diverged { message };
        }
        if text("message").is_some_and(|it| it.starts_with(UNKNOWN_CONFIRMATION)) {
            return Self::Rejected {
                code,
                cause: None,
                reason: CONFIRMATION_NOT_SUPPORTED.to_owned(),
                message: "a server of 0.6 cannot hold a restore to its dry run, and no newer one is in reach; try again".to_owned(),
            };
        }

        Self::Rejected {
            code,
            cause: cause.map(str::to_owned),
            reason: text("reason")
                .filter(|reason| !reason.is_empty())
                .unwrap_or_else(|| code.to_string()),
            message: text("message")
                .unwrap_or_else(|| String::from_utf8_lossy(body).trim().to_string()),
        }
    }

    /// Converts the Status that ends a stream.
    pub fn from_stream(status: &Value) -> Self {
        let code = status["code"]
            .as_u64()
            .and_then(|code| StatusCode::from_u16(code.try_into().ok()?).ok());
        Self::from_status(
            code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            status,
            &[],
        )
    }

    /// The HTTP status, if the server refused the request.
    pub fn code(&self) -> Option<u16> {
        match self {
            Self::Rejected { code, .. } => Some(code.as_u16()),
            _ => None,
        }
    }

    /// Whether the request named a revision that the cluster has not reached.
    pub fn is_future_revision(&self) -> bool {
        matches!(self, Self::Rejected { cause: Some(cause), .. } if cause == "ResourceVersionTooLarge")
    }

    /// Whether the server did nothing, because it is too old for a restore's confirmation.
    pub fn refuses_confirmation(&self) -> bool {
        matches!(self, Self::Rejected { reason, .. } if reason == CONFIRMATION_NOT_SUPPORTED)
    }

    /// Whether to try the next server.
    pub(super) fn should_fail_over(&self, kind: RequestKind) -> bool {
        match (self, kind) {
            _ if self.refuses_confirmation() => true,
            (Self::Diverged { .. }, _) => true,
            (Self::Unreachable { .. }, RequestKind::Idempotent) => true,
            (Self::Unreachable { connected, .. }, RequestKind::NonIdempotent) => !connected,
            // This server has no leader or lags behind the requested revision; another may not.
            (Self::Rejected { code, .. }, RequestKind::Idempotent) => matches!(
                *code,
                StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
            ),
            (Self::Rejected { .. }, RequestKind::NonIdempotent)
            | (Self::InvalidResponse { .. }, _) => false,
        }
    }

    /// Adds that the outcome is unknown, if a write may have reached its server.
    #[must_use]
    pub fn with_outcome(mut self, kind: RequestKind) -> Self {
        if let RequestKind::NonIdempotent = kind
            && let Self::Unreachable {
                reason,
                connected: true,
                ..
            } = &mut self
        {
            reason.push_str("; the outcome of this request is unknown: it may have been applied, or may be applied later");
        }
        self
    }

    /// Chooses the error to report after failover. An earlier rejection, such as "no quorum", explains more than a later unreachable
    /// server.
    pub fn or_earlier(self, before: Option<Self>) -> Self {
        match before {
            Some(rejected @ Self::Rejected { .. }) => rejected,
            _ => self,
        }
    }
}
