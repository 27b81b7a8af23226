//! Talks to systemd-logind through systemd's own tools, `busctl` and `systemd-inhibit`.
//!
//! The two long-running children end when their standard input closes, so they never outlive the agent, even after SIGKILL.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};

const MANAGER: [&str; 3] = [
    "org.freedesktop.login1",
    "/org/freedesktop/login1",
    "org.freedesktop.login1.Manager",
];
const SYSTEMD: [&str; 3] = [
    "org.freedesktop.systemd1",
    "/org/freedesktop/systemd1",
    "org.freedesktop.systemd1.Manager",
];
const MATCH: &str =
    "--match=type='signal',interface='org.freedesktop.login1.Manager',member='PrepareForShutdown'";
/// Runs its arguments until its standard input closes. Its output closes when they end.
const UNTIL_EOF: &str = r#""$@" & exec >/dev/null; read -r _; kill $! 2>/dev/null; wait"#;
/// It sorts after the drop-in of Debian's unattended-upgrades, which sets 30 s.
const DROP_IN: &str = "zz-reckon.conf";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RELOAD_CHECKS: u32 = 10;
const RELOAD_WAIT: Duration = Duration::from_millis(200);

pub(crate) struct Logind {
    pub(super) busctl: PathBuf,
    pub(super) inhibit: PathBuf,
    pub(super) drop_in_dir: PathBuf,
}

/// A child whose lines are read. Dropping it closes its input.
pub(super) struct Helper {
    name: &'static str,
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Logind {
    pub fn of_this_machine() -> Self {
        Self {
            busctl: "busctl".into(),
            inhibit: "systemd-inhibit".into(),
            drop_in_dir: "/etc/systemd/logind.conf.d".into(),
        }
    }

    /// Gives a line for each `PrepareForShutdown`. Any user can send such a signal, so it is only a reason to ask logind.
    pub(super) fn watch(&self) -> io::Result<Helper> {
        let mut command = Command::new("sh");
        command.args(["-c", UNTIL_EOF, "sh"]).arg(&self.busctl);
        command.args(["--system", "--json=short", MATCH, "monitor"]);
        Helper::spawn("busctl monitor", command)
    }

    /// The lock is held until the result is dropped.
    pub(super) async fn inhibit(&self) -> io::Result<Helper> {
        let mut command = Command::new(&self.inhibit);
        command.args(["--what=shutdown", "--mode=delay", "--who=reckon-agent"]);
        command.args(["--why=Stopping the node's pods", "cat"]);
        let mut lock = Helper::spawn("systemd-inhibit", command)?;
        // `cat` runs only once the lock is taken.
        if let Some(input) = &mut lock.child.stdin {
            let _ = input.write_all(b"\n").await;
        }
        timeout(CALL_TIMEOUT, lock.next()).await??;
        Ok(lock)
    }

    pub(super) async fn is_preparing_for_shutdown(&self) -> io::Result<bool> {
        Ok(self.property("PreparingForShutdown").await? == "b true")
    }

    /// Raises `InhibitDelayMaxSec` if it is lower, as the kubelet does.
    pub(super) async fn allow_delay(&self, needed: Duration) -> io::Result<()> {
        if self.longest_delay().await? >= needed {
            return Ok(());
        }
        let setting = format!("[Login]\nInhibitDelayMaxSec={}\n", needed.as_secs());
        tokio::fs::create_dir_all(&self.drop_in_dir).await?;
        tokio::fs::write(self.drop_in_dir.join(DROP_IN), setting).await?;
        let hang_up = ["KillUnit", "ssi", "systemd-logind.service", "main", "1"];
        self.busctl("call", SYSTEMD, &hang_up).await?;
        for _ in 0..RELOAD_CHECKS {
            if self.longest_delay().await? >= needed {
                return Ok(());
            }
            sleep(RELOAD_WAIT).await;
        }
        let dir = self.drop_in_dir.display();
        Err(io::Error::other(format!(
            "it is still below {needed:?}; another file in {dir} may override {DROP_IN}"
        )))
    }

    async fn longest_delay(&self) -> io::Result<Duration> {
        let answer = self.property("InhibitDelayMaxUSec").await?;
        let micros = answer.strip_prefix("t ").and_then(|text| text.parse().ok());
        let unexpected = || io::Error::other(format!("unexpected answer of busctl: {answer:?}"));
        micros.map(Duration::from_micros).ok_or_else(unexpected)
    }

    async fn property(&self, name: &str) -> io::Result<String> {
        self.busctl("get-property", MANAGER, &[name]).await
    }

    async fn busctl(&self, verb: &str, object: [&str; 3], rest: &[&str]) -> io::Result<String> {
        let mut command = Command::new(&self.busctl);
        command.args(["--system", verb]).args(object).args(rest);
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let failed = |why: &str| io::Error::other(format!("busctl {verb}: {}", why.trim()));
        let output = timeout(CALL_TIMEOUT, output).await;
        let output = output.map_err(|_| failed("timed out"))?;
        let output = output.map_err(|error| failed(&error.to_string()))?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(failed(&String::from_utf8_lossy(&output.stderr))),
        }
    }
}

impl Helper {
    /// Its errors go to the agent's log.
    fn spawn(name: &'static str, mut command: Command) -> io::Result<Self> {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| io::Error::other(format!("{name}: {error}")))?;
        let output = child.stdout.take().expect("the output is piped");
        let lines = BufReader::new(output).lines();
        Ok(Self { name, child, lines })
    }

    /// Waits for a line. Cancel-safe.
    pub async fn next(&mut self) -> io::Result<()> {
        match self.lines.next_line().await? {
            Some(_) => Ok(()),
            None => Err(io::Error::other(format!("{} has exited", self.name))),
        }
    }

    /// Waits until the child has ended. Cancel-safe.
    pub async fn lost(&mut self) -> io::Error {
        loop {
            if let Err(error) = self.next().await {
                return error;
            }
        }
    }
}
