//! Runs `nft`. One script is one transaction: the kernel applies all of it or none.

use std::io;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::family::Family;

/// Bytes of `nft`'s complaint that go into an error. It quotes every line that it rejects.
const MAX_ERROR_BYTES: usize = 2_000;

/// Applies a script in `nft`'s own syntax.
pub async fn apply(script: &str) -> io::Result<()> {
    let mut child = Command::new("nft")
        .args(["--file", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| {
            let hint = format!("failed to run nft (Debian package nftables): {error}");
            io::Error::new(error.kind(), hint)
        })?;
    let mut input = child.stdin.take().expect("stdin was requested as a pipe");
    let write = async move { input.write_all(script.as_bytes()).await };
    let (written, output) = tokio::join!(write, child.wait_with_output());
    let output = output?;
    if output.status.success() {
        return written;
    }
    let complaint = &output.stderr[..output.stderr.len().min(MAX_ERROR_BYTES)];
    Err(io::Error::other(format!(
        "nft rejected the rules: {}",
        String::from_utf8_lossy(complaint).trim()
    )))
}

/// Removes the tables of this name from the `ip` and `ip6` families. It is no error if there are none.
pub async fn delete_table(name: &str) -> io::Result<()> {
    let delete = |family: Family| {
        let ip = family.keyword();
        format!("add table {ip} {name}\ndelete table {ip} {name}\n")
    };
    apply(&delete(Family::V4)).await?;
    // A kernel without IPv6 refuses the family, and has no such table.
    let _ = apply(&delete(Family::V6)).await;
    Ok(())
}
