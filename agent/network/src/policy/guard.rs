//! Keeps pods isolated while their policy table is missing, as it is after `nft flush ruleset`.
//!
//! The policy table marks each packet that it has let through. A second table drops new connections of pods that lack the mark. That
//! table belongs to a running `nft`, so no other program can remove it, and the kernel does so when the process ends. A holder
//! that dies is replaced.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::tables::{self, ListedTable, TableFamily};

/// It is set and cleared within one hook.
const MARK: u32 = 0x1000_0000;
const PRIORITY: i32 = 21;
const HOOKS: [&str; 2] = ["input", "forward"];
const START_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Between two starts of a holder. It doubles while they fail.
const MIN_RESTART_INTERVAL: Duration = Duration::from_millis(250);
const RESTART_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(MIN_RESTART_INTERVAL.saturating_mul(2))
    .with_max_delay(Duration::from_secs(60))
    .without_max_times();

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
pub struct Guard {
    released: CancellationToken,
    keeper: AbortOnDropHandle<()>,
}

/// The `nft` that owns the table.
struct Holder {
    process: Child,
    /// The process ends when this is closed.
    _input: ChildStdin,
}

impl Guard {
    /// Returns after the first attempt. A failure is only logged and retried, because the policies work without the guard.
    pub async fn hold(bridge: &str) -> Self {
        let first = start(bridge).await;
        let released = CancellationToken::new();
        let keeping = keep(bridge.to_owned(), first, released.clone());
        let keeper = tokio::spawn(tasks::finite("policy-guard", keeping));
        Self {
            released,
            keeper: AbortOnDropHandle::new(keeper),
        }
    }

    /// Returns once the table is gone.
    pub async fn release(self) {
        self.released.cancel();
        // It fails only if the runtime shuts down, which also ends the holder.
        let _ = self.keeper.await;
    }

    /// Whether a table is the copy of a guard that a saved ruleset has brought back. Without an owner it would stay for ever, and cut
    /// off the bridge's pods once they have no policy table.
    pub fn is_copy(bridge: &str, table: &ListedTable) -> bool {
        let pid = table.name.strip_prefix(&table_prefix(bridge));
        pid.is_some_and(|pid| pid.parse::<u32>().is_ok()) && !table.has_owner
    }
}

fn table_prefix(bridge: &str) -> String {
    format!("{bridge}-guard-")
}

async fn keep(bridge: String, mut attempt: io::Result<Holder>, released: CancellationToken) {
    let mut interval = MIN_RESTART_INTERVAL;
    let mut backoff = RESTART_BACKOFF.build();
    loop {
        let attempted = Instant::now();
        match attempt {
            Ok(mut holder) => {
                let ending = holder.process.wait();
                if released.run_until_cancelled(ending).await.is_none() {
                    // It fails if the process has just ended.
                    let _ = holder.process.kill().await;
                    return;
                }
                tracing::warn!(
                    "the nft process that holds the firewall guard has ended; starting another"
                );
                interval = MIN_RESTART_INTERVAL;
                backoff = RESTART_BACKOFF.build();
            }
            Err(error) => {
                if interval == MIN_RESTART_INTERVAL {
                    tracing::warn!(%error, "failed to protect NetworkPolicies against a flush of the firewall, which needs Linux 5.13 and nft 0.9.9; retrying");
                }
                interval = backoff.next().expect("the back-off is endless");
            }
        }

        let pause = sleep_until(attempted + interval);
        if released.run_until_cancelled(pause).await.is_none() {
            return;
        }
        attempt = start(&bridge).await;
    }
}

async fn start(bridge: &str) -> io::Result<Holder> {
    // Two guards overlap while one replaces the other.
    let table = format!("{}{}", table_prefix(bridge), std::process::id());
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
    let mut process = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let mut input = process.stdin.take().expect("stdin was requested as a pipe");
    input.write_all(format!("{line}\n").as_bytes()).await?;

    let created = async {
        loop {
            let found = tables::find(TableFamily::Inet, &table).await?;
            if found.is_some_and(|found| found.has_owner) {
                return Ok(());
            }
            if let Some(status) = process.try_wait()? {
                return Err(io::Error::other(format!("nft has ended with {status}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(START_TIMEOUT, created).await??;

    Ok(Holder {
        process,
        _input: input,
    })
}
