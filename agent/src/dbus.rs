//! Calls to systemd and logind on the system bus. Each call has its own connection, so a restart of the bus leaves nothing to repair.

#[cfg(test)]
pub(crate) mod mock;

use std::io;
use std::time::Duration;

use serde::Serialize;
use tokio::time::timeout;
use zbus::connection::Builder;
use zbus::{Connection, DynamicType, Message, MessageStream, OwnedVariant};

/// Includes connecting.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(crate) struct Interface {
    pub service: &'static str,
    pub path: &'static str,
    pub name: &'static str,
}

pub(crate) const SYSTEMD: Interface = Interface {
    service: "org.freedesktop.systemd1",
    path: "/org/freedesktop/systemd1",
    name: "org.freedesktop.systemd1.Manager",
};

/// The default is the machine's system bus.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bus {
    address: Option<String>,
}

impl Bus {
    pub async fn call(
        &self,
        to: Interface,
        method: &str,
        arguments: &(impl Serialize + DynamicType),
    ) -> io::Result<Message> {
        within_timeout(method, async {
            let connection = self.connect().await?;
            connection
                .call_method(Some(to.service), to.path, Some(to.name), method, arguments)
                .await
        })
        .await
    }

    /// Runs on a thread of its own, because a thread of the caller's runtime cannot drive another runtime.
    pub fn call_blocking(
        &self,
        to: Interface,
        method: &str,
        arguments: &(impl Serialize + DynamicType + Sync),
    ) -> io::Result<Message> {
        let call = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(self.call(to, method, arguments))
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, call)?;
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    pub async fn property<T: TryFrom<OwnedVariant>>(
        &self,
        of: Interface,
        name: &str,
    ) -> io::Result<T> {
        let properties = Interface {
            name: "org.freedesktop.DBus.Properties",
            ..of
        };
        let reply = self.call(properties, "Get", &(of.name, name)).await?;
        let value: OwnedVariant = reply.body().deserialize().map_err(io::Error::other)?;
        T::try_from(value).map_err(|_| {
            io::Error::other(format!("the D-Bus property {name} has an unexpected type"))
        })
    }

    /// The signals of this name, from any sender. The stream ends when the bus does.
    pub async fn signals(&self, of: Interface, name: &str) -> io::Result<MessageStream> {
        let rule = format!("type='signal',interface='{}',member='{name}'", of.name);
        within_timeout("AddMatch", async {
            MessageStream::for_match_rule(rule.as_str(), &self.connect().await?, None).await
        })
        .await
    }

    async fn connect(&self) -> zbus::Result<Connection> {
        let builder = self
            .address
            .as_deref()
            .map_or_else(Builder::system, Builder::address);
        Box::pin(builder.build()).await
    }
}

async fn within_timeout<T>(
    method: &str,
    call: impl Future<Output = zbus::Result<T>>,
) -> io::Result<T> {
    let cause = match timeout(TIMEOUT, call).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {TIMEOUT:?}"),
    };
    Err(io::Error::other(format!(
        "failed to call {method} on the system bus: {cause}"
    )))
}
