//! The bounded channel from the server to one agent.

use agent_protocol::proto::{ServerMessage, server_message};
use tokio::sync::mpsc;

/// Messages that may wait for a slow agent; one that is slower loses its session and dials again.
const OUTBOUND_MAX: usize = 8_192;

pub(super) fn message(kind: server_message::Kind) -> ServerMessage {
    ServerMessage { kind: Some(kind) }
}

/// The channel to one agent.
pub fn outbound() -> (mpsc::Sender<ServerMessage>, mpsc::Receiver<ServerMessage>) {
    mpsc::channel(OUTBOUND_MAX)
}
