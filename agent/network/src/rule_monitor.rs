//! Says when the node's firewall rules should be checked: after nftables has reported a removal or the load of a ruleset, and
//! periodically, because legacy iptables reports nothing.

use std::io;
use std::time::Duration;

use netlink_packet_core::NetlinkBuffer;
use netlink_sys::protocols::NETLINK_NETFILTER;
use netlink_sys::{AsyncSocket, AsyncSocketExt, TokioSocket};
use nix::libc::{
    NFNLGRP_NFTABLES, NFT_MSG_DELCHAIN, NFT_MSG_DELRULE, NFT_MSG_DELTABLE, NFT_MSG_NEWCHAIN,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const MAX_INTERVAL: Duration = Duration::from_secs(5);
/// The agent's own writes are reported too.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
const BUFFER_BYTES: usize = 64 << 10;
/// A change of a chain's policy is reported as a new chain, and so is each base chain of a ruleset that is loaded.
const REMOVALS: [i32; 4] = [
    NFT_MSG_DELTABLE,
    NFT_MSG_DELCHAIN,
    NFT_MSG_DELRULE,
    NFT_MSG_NEWCHAIN,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Change,
    Time,
}

pub struct RuleMonitor {
    socket: Option<TokioSocket>,
    not_before: Instant,
}

impl RuleMonitor {
    pub fn open() -> Self {
        let warn = |error: &io::Error| tracing::warn!(%error, "failed to follow changes of nftables; checking the rules periodically");
        Self {
            socket: subscribe().inspect_err(warn).ok(),
            not_before: Instant::now(),
        }
    }

    pub async fn next(&mut self) -> Cause {
        let Some(socket) = &self.socket else {
            sleep(MAX_INTERVAL).await;
            return Cause::Time;
        };
        sleep_until(self.not_before).await;
        if timeout(MAX_INTERVAL, removal(socket)).await.is_err() {
            return Cause::Time;
        }
        self.not_before = Instant::now() + MIN_INTERVAL;
        Cause::Change
    }
}

fn subscribe() -> io::Result<TokioSocket> {
    let mut socket = TokioSocket::new(NETLINK_NETFILTER)?;
    socket.socket_mut().bind_auto()?;
    socket
        .socket_ref()
        .add_membership(NFNLGRP_NFTABLES as u32)?;
    Ok(socket)
}

/// Reads all that is queued, so that one transaction counts once.
async fn removal(socket: &TokioSocket) {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    // After an error, notifications may be lost.
    while socket.recv(&mut buffer).await.is_ok() && !has_removal(&buffer) {
        buffer.clear();
    }
    buffer.clear();
    while socket.socket_ref().recv(&mut buffer, 0).is_ok() {
        buffer.clear();
    }
}

fn has_removal(mut messages: &[u8]) -> bool {
    while let Ok(message) = NetlinkBuffer::new_checked(messages) {
        // The high byte names the subsystem.
        if REMOVALS.contains(&i32::from(message.message_type() & 0xff)) {
            return true;
        }
        messages = messages
            .get((message.length() as usize).next_multiple_of(4)..)
            .unwrap_or_default();
    }
    false
}
