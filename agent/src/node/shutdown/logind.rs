//! The parts of systemd-logind's D-Bus interface that delay a shutdown (org.freedesktop.login1(5)).

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::time::sleep;
use zbus::{MessageStream, OwnedFd};

use crate::dbus::{Bus, Interface, SYSTEMD};

pub(super) const LOGIND: Interface = Interface {
    service: "org.freedesktop.login1",
    path: "/org/freedesktop/login1",
    name: "org.freedesktop.login1.Manager",
};
/// It sorts after the drop-in of Debian's unattended-upgrades, which sets 30 s.
const DROP_IN: &str = "zz-reckon.conf";
const RELOAD_CHECKS: u32 = 10;
const RELOAD_WAIT: Duration = Duration::from_millis(200);

pub(crate) struct Logind {
    pub(super) bus: Bus,
    pub(super) drop_in_dir: PathBuf,
}

impl Logind {
    pub fn of_this_machine() -> Self {
        Self {
            bus: Bus::default(),
            drop_in_dir: "/etc/systemd/logind.conf.d".into(),
        }
    }

    /// Any user can send such a signal, so it is only a reason to ask logind.
    pub(super) async fn watch(&self) -> io::Result<MessageStream> {
        self.bus.signals(LOGIND, "PrepareForShutdown").await
    }

    /// The lock is held until the result is dropped.
    pub(super) async fn inhibit(&self) -> io::Result<OwnedFd> {
        let lock = (
            "shutdown",
            "reckon-agent",
            "Stopping the node's pods",
            "delay",
        );
        let reply = self.bus.call(LOGIND, "Inhibit", &lock).await?;
        reply.body().deserialize().map_err(io::Error::other)
    }

    pub(super) async fn is_preparing_for_shutdown(&self) -> io::Result<bool> {
        self.bus.property(LOGIND, "PreparingForShutdown").await
    }

    /// Raises `InhibitDelayMaxSec` if it is lower, as the kubelet does.
    pub(super) async fn allow_delay(&self, needed: Duration) -> io::Result<()> {
        if self.longest_delay().await? >= needed {
            return Ok(());
        }
        let setting = format!("[Login]\nInhibitDelayMaxSec={}\n", needed.as_secs());
        tokio::fs::create_dir_all(&self.drop_in_dir).await?;
        tokio::fs::write(self.drop_in_dir.join(DROP_IN), setting).await?;
        let hang_up = ("systemd-logind.service", "main", Signal::SIGHUP as i32);
        self.bus.call(SYSTEMD, "KillUnit", &hang_up).await?;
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
        let micros = self.bus.property(LOGIND, "InhibitDelayMaxUSec").await?;
        Ok(Duration::from_micros(micros))
    }
}
