//! Runs the host's programs that a check or the bundle reads from.

use std::io::{self, ErrorKind};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The standard output. The error is `NotFound` if the program is not installed.
pub async fn output(program: &str, arguments: &[&str]) -> io::Result<String> {
    // Debian leaves these out of a user's PATH.
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", path);
    command.stdin(Stdio::null()).kill_on_drop(true);
    let failed = |kind, why: &str| io::Error::new(kind, format!("failed to run {program}: {why}"));
    let output = tokio::time::timeout(TIMEOUT, command.output())
        .await
        .map_err(|_| failed(ErrorKind::TimedOut, "timed out"))?
        .map_err(|error| failed(error.kind(), &error.to_string()))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        let status = output.status.to_string();
        let why = said.lines().next().unwrap_or(&status);
        return Err(failed(ErrorKind::Other, why));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
