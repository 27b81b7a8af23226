//! Keeps pods isolated while their policy table is missing, as it is after `nft flush ruleset`.
//!
//! The policy table marks each packet that it has let through. A second table drops new connections of pods that lack the mark. That
//! table belongs to a running `nft`, so no other program can remove it, and the kernel does so when the process ends.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// It is set and cleared within one hook.
const MARK: u32 = 0x1000_0000;
const PRIORITY: i32 = 21;
const HOOKS: [&str; 2] = ["input", "forward"];
const START_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A base chain of the policy table.
pub(super) struct MarkChain {
    pub name: String,
    pub hook: &'static str,
    pub priority: i32,
    pub rule: String,
}

pub(super) fn mark_chains() -> impl Iterator<Item = MarkChain> {
    HOOKS.into_iter().flat_map(|hook| {
        [
            ("mark", PRIORITY - 1, '|', MARK),
            ("unmark", PRIORITY + 1, '&', !MARK),
        ]
        .map(|(verb, priority, operator, bits)| MarkChain {
            name: format!("pod-{verb}-{hook}"),
            hook,
            priority,
            rule: format!("ct state new meta mark set meta mark {operator} {bits:#x}"),
        })
    })
}

/// In force until it is released or dropped, or the process ends.
pub struct Guard(Option<Child>);

impl Guard {
    /// A failure is only logged, because the policies work without the guard.
    pub async fn hold(bridge: &str) -> Self {
        let warn = |error: &io::Error| {
            tracing::warn!(%error, "failed to protect NetworkPolicies against a flush of the firewall; that needs Linux 5.13 and nft 0.9.9");
        };
        Self(start(bridge).await.inspect_err(warn).ok())
    }

    /// Returns once the table is gone.
    pub async fn release(self) {
        if let Some(mut owner) = self.0 {
            // It fails if the process has ended.
            let _ = owner.kill().await;
        }
    }
}

async fn start(bridge: &str) -> io::Result<Child> {
    // Two guards overlap while one replaces the other.
    let table = format!("{bridge}-guard-{}", std::process::id());
    let mut line = format!("add table inet {table} {{ flags owner; }}");
    for hook in HOOKS {
        line += &format!(
            "; add chain inet {table} pod-{hook} {{ type filter hook {hook} priority {PRIORITY}; }}"
        );
    }
    for (hook, interface) in [
        ("input", "iifname"),
        ("forward", "iifname"),
        ("forward", "oifname"),
    ] {
        line += &format!(
            "; add rule inet {table} pod-{hook} ct state new {interface} \"{bridge}\" meta mark & {MARK:#x} == 0 drop"
        );
    }
    let mut command = Command::new("nft");
    // It would save its history there.
    command.arg("--interactive").env("HOME", "/nonexistent");
    let mut owner = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(input) = &mut owner.stdin {
        input.write_all(format!("{line}\n").as_bytes()).await?;
    }
    let created = async {
        while !super::table::exists(&table).await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(owner)
    };
    timeout(START_TIMEOUT, created).await?
}
