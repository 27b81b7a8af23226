//! Runs the host's programs that set up volumes, such as `mount`, with a time limit. Blocks.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::VolumeError;

/// As long as the kubelet waits for a pod's volumes.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The output of a failed program becomes part of an Event.
const MAX_ERROR_BYTES: u64 = 2048;
const MAX_OUTPUT_BYTES: u64 = 64 << 20;

/// Fails with the program's output unless it exits with 0.
pub(super) fn run(command: &mut Command) -> Result<(), VolumeError> {
    output(command).map(drop)
}

/// As `run`, and returns what the program wrote.
pub(super) fn output(command: &mut Command) -> Result<String, VolumeError> {
    match status(command)? {
        (status, output) if status.success() => Ok(output),
        (status, output) => Err(failure(command, format!("{status}: {output}"))),
    }
}

/// The exit status, and the start of what the program wrote.
pub(super) fn status(command: &mut Command) -> Result<(ExitStatus, String), VolumeError> {
    wait(command, TIMEOUT).map_err(|error| failure(command, error.to_string()))
}

pub(super) fn failure(command: &Command, why: String) -> VolumeError {
    VolumeError::Program(command.get_program().to_string_lossy().into_owned(), why)
}

fn wait(command: &mut Command, limit: Duration) -> io::Result<(ExitStatus, String)> {
    // Not a pipe, which a daemon that the program starts would keep open.
    let mut output = File::from(memfd_create("output", MFdFlags::MFD_CLOEXEC)?);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?)
        .process_group(0)
        .spawn()?;
    for _ in 0..limit.as_millis() / POLL_INTERVAL.as_millis() {
        if let Some(status) = child.try_wait()? {
            let mut text = Vec::new();
            output.rewind()?;
            let max = if status.success() {
                MAX_OUTPUT_BYTES
            } else {
                MAX_ERROR_BYTES
            };
            output.take(max).read_to_end(&mut text)?;
            return Ok((status, String::from_utf8_lossy(&text).trim().to_owned()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    // The whole group, because `mount` leaves the work to a helper.
    killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL)?;
    child.wait()?;
    Err(io::Error::other(format!("timed out after {limit:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_has_the_output_and_a_hang_is_ended() {
        let failed = run(Command::new("sh").args(["-c", "echo refused >&2; exit 32"]));
        assert_eq!(
            failed.unwrap_err().to_string(),
            "sh failed: exit status: 32: refused"
        );
        let hung = wait(Command::new("sleep").arg("60"), Duration::from_millis(30));
        assert_eq!(hung.unwrap_err().to_string(), "timed out after 30ms");
    }
}
