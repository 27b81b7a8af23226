//! An admission webhook that a test controls.

use super::Server;
use apiserver::registry::{Phase, Verdict, Webhook};
use futures::future::BoxFuture;
use kinds::admission::{Attributes, Origin, Overlay};
use kinds::error::StatusError;
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// Answers only while its gate is open.
pub(crate) struct Mock {
    phase: Phase,
    handles: fn(&Attributes) -> bool,
    answer: fn(&Value) -> Result<Verdict, StatusError>,
    pub gate: watch::Sender<bool>,
    pub calls: watch::Sender<usize>,
    pub origins: Mutex<Vec<Origin>>,
}

impl Mock {
    pub fn install(
        server: &Server,
        phase: Phase,
        handles: fn(&Attributes) -> bool,
        answer: fn(&Value) -> Result<Verdict, StatusError>,
    ) -> Arc<Self> {
        let mock = Arc::new(Self {
            phase,
            handles,
            answer,
            gate: watch::Sender::new(true),
            calls: watch::Sender::new(0),
            origins: Mutex::default(),
        });
        server.api.registry().set_webhooks(vec![mock.clone()]);
        mock
    }

    pub async fn called(&self, times: usize) {
        let mut calls = self.calls.subscribe();
        let reached = calls.wait_for(|calls| *calls >= times);
        tokio::time::timeout(Duration::from_secs(20), reached)
            .await
            .unwrap()
            .unwrap();
    }
}

impl Webhook for Mock {
    fn name(&self) -> &str {
        "mock.example.com"
    }

    fn phase(&self) -> Phase {
        self.phase
    }

    fn handles(&self, request: &Attributes, _: &Overlay) -> bool {
        (self.handles)(request)
    }

    fn review<'a>(
        &'a self,
        request: Attributes<'a>,
        object: &'a Value,
    ) -> BoxFuture<'a, Result<Verdict, StatusError>> {
        Box::pin(async move {
            self.origins.lock().unwrap().push(request.origin);
            self.calls.send_modify(|calls| *calls += 1);
            self.gate.subscribe().wait_for(|open| *open).await.unwrap();
            (self.answer)(object)
        })
    }
}
