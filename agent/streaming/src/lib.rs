//! Kubernetes' streaming protocols for exec, attach and port-forward, between a client and the runtime's streaming server.
//!
//! containerd 1.6 speaks SPDY and the WebSocket channel protocols up to v4; these are passed through (`relay`). The two newer protocols
//! (KEP-4006) are translated to SPDY: `v5.channel.k8s.io` in `remote_command`, and SPDY inside WebSocket in `websocket`.

mod handshake;
mod relay;
mod remote_command;
mod spdy;
#[cfg(test)]
mod tests;
mod websocket;

pub use handshake::serve;

/// What the runtime's URL serves.
#[derive(Clone, Copy, Debug)]
pub enum Service {
    /// exec or attach.
    RemoteCommand(Channels),
    PortForward,
}

/// The streams that the runtime was told to expect.
#[derive(Clone, Copy, Debug)]
pub struct Channels {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub tty: bool,
}
