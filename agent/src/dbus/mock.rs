//! A bus on a temporary socket, on which a test's function answers every call.

use std::sync::{Arc, Mutex};

use futures::StreamExt;
use serde::Serialize;
use tempfile::TempDir;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;
use zbus::connection::Builder;
use zbus::{Connection, DynamicType, Guid, Message};

use super::{Bus, Interface};

/// Gets `INTERFACE.METHOD` and the call, and returns the reply.
type Answer = dyn Fn(&str, &Message) -> Message + Send + Sync;
type Subscriber = Arc<Mutex<Option<Connection>>>;

pub(crate) struct MockBus {
    pub bus: Bus,
    subscriber: Subscriber,
    _listener: AbortOnDropHandle<()>,
    _folder: TempDir,
}

impl MockBus {
    pub fn start(answer: impl Fn(&str, &Message) -> Message + Send + Sync + 'static) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("bus");
        let listener = UnixListener::bind(&path).unwrap();
        let (answer, subscriber) = (Arc::new(answer), Subscriber::default());
        Self {
            bus: Bus {
                address: Some(format!("unix:path={}", path.display())),
            },
            subscriber: subscriber.clone(),
            _listener: AbortOnDropHandle::new(tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(serve(stream, answer.clone(), subscriber.clone()));
                }
            })),
            _folder: folder,
        }
    }

    pub async fn signal(&self, of: Interface, name: &str) {
        let subscriber = self.subscriber.lock().unwrap().clone().unwrap();
        subscriber
            .emit_signal(None::<&str>, of.path, of.name, name, &true)
            .await
            .unwrap();
    }

    /// As a restart of the bus does.
    pub async fn disconnect(&self) {
        let subscriber = self.subscriber.lock().unwrap().take().unwrap();
        subscriber.close().await.unwrap();
    }
}

pub(crate) fn reply(call: &Message, body: &(impl Serialize + DynamicType)) -> Message {
    Message::method_return(&call.header()).build(body).unwrap()
}

pub(crate) fn error(call: &Message, name: &str) -> Message {
    Message::error(&call.header(), name)
        .build(&"refused")
        .unwrap()
}

async fn serve(stream: UnixStream, answer: Arc<Answer>, subscriber: Subscriber) {
    let builder = Builder::unix_stream(stream.into_std().unwrap())
        .server(Guid::generate())
        .p2p();
    let mut calls = builder.build_message_stream().await.unwrap();
    let connection = Connection::from(&calls);
    while let Some(Ok(call)) = calls.next().await {
        let header = call.header();
        let method = format!(
            "{}.{}",
            header.interface().unwrap(),
            header.member().unwrap()
        );
        let reply = match method.as_str() {
            "org.freedesktop.DBus.Hello" => reply(&call, &":1.1"),
            "org.freedesktop.DBus.AddMatch" => {
                *subscriber.lock().unwrap() = Some(connection.clone());
                reply(&call, &())
            }
            "org.freedesktop.DBus.RemoveMatch" => reply(&call, &()),
            method => answer(method, &call),
        };
        // The client may have gone.
        let _ = connection.send(&reply).await;
    }
}
