//! The signals that stop a command.

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};

/// Resolves at SIGTERM or Ctrl-C. Must be called on the runtime.
pub fn shutdown_signal() -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).context("failed to install the signal handlers");
    let (mut terminate, mut interrupt) = (
        listen(SignalKind::terminate())?,
        listen(SignalKind::interrupt())?,
    );
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
