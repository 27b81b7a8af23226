//! Converts between gRPC statuses and [`Refusal`] or [`NetworkError`]. The names of the codes are part of the wire format.

use seams::{NetworkError, Peer, Refusal, RefusalCode};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// A refusal by the peer's handler carries its code here; a failure of the transport has no such header.
const REFUSAL_HEADER: &str = "reckon-refusal";

pub(crate) fn failure(to: &Peer, status: &Status) -> NetworkError {
    let peer = to.to_string();
    let refusal = status
        .metadata()
        .get(REFUSAL_HEADER)
        .and_then(|value| value.to_str().ok())
        .and_then(code_from_wire);
    match (refusal, status.code()) {
        (Some(code), _) => NetworkError::Refused {
            peer,
            code,
            message: status.message().to_owned(),
        },
        // These come from the listener or from the size limits: the peer was reached, and rejected the message.
        (None, Code::Unimplemented) => refused(peer, RefusalCode::UnknownMethod, status),
        (None, Code::Unauthenticated | Code::PermissionDenied) => {
            refused(peer, RefusalCode::Forbidden, status)
        }
        (None, Code::OutOfRange | Code::ResourceExhausted) => {
            refused(peer, RefusalCode::Invalid, status)
        }
        (None, _) => NetworkError::Unreachable {
            peer,
            reason: cause(status),
        },
    }
}

fn refused(peer: String, code: RefusalCode, status: &Status) -> NetworkError {
    NetworkError::Refused {
        peer,
        code,
        message: status.message().to_owned(),
    }
}

/// The innermost reason: "Connection refused" says more than "transport error".
pub(crate) fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

pub(crate) fn refuse(refusal: Refusal) -> Status {
    let code = match refusal.code {
        RefusalCode::Unavailable => Code::Unavailable,
        RefusalCode::Busy | RefusalCode::NoSpace => Code::ResourceExhausted,
        RefusalCode::Forbidden => Code::PermissionDenied,
        RefusalCode::UnknownMethod => Code::Unimplemented,
        RefusalCode::Invalid => Code::InvalidArgument,
        RefusalCode::Failed => Code::Internal,
    };
    let name = MetadataValue::from_static(code_to_wire(refusal.code));
    let mut status = Status::new(code, refusal.message);
    status.metadata_mut().insert(REFUSAL_HEADER, name);
    status
}

pub(crate) fn code_to_wire(code: RefusalCode) -> &'static str {
    match code {
        RefusalCode::Unavailable => "unavailable",
        RefusalCode::Busy => "busy",
        RefusalCode::NoSpace => "no-room",
        RefusalCode::Forbidden => "forbidden",
        RefusalCode::UnknownMethod => "unknown-method",
        RefusalCode::Invalid => "invalid",
        RefusalCode::Failed => "failed",
    }
}

pub(crate) fn code_from_wire(name: &str) -> Option<RefusalCode> {
    Some(match name {
        "unavailable" => RefusalCode::Unavailable,
        "busy" => RefusalCode::Busy,
        "no-room" => RefusalCode::NoSpace,
        "forbidden" => RefusalCode::Forbidden,
        "unknown-method" => RefusalCode::UnknownMethod,
        "invalid" => RefusalCode::Invalid,
        "failed" => RefusalCode::Failed,
        _ => return None,
    })
}
