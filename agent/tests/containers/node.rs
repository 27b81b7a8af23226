//! A node for one test: an agent with its own containerd and a busybox image, which is removed even if the test fails.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::StopMode;
use agent::runtime::images;
use futures::FutureExt;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::server::Server;
use crate::{IMAGE, Running, lines_of};

pub struct Node {
    pub root: PathBuf,
    pub server: Server,
    agent: Option<Running>,
    next_stream: u64,
}

/// Runs the test. It fails if this machine cannot run containers.
pub async fn with_node(test: impl AsyncFnOnce(&mut Node)) {
    agent::preflight().unwrap_or_else(|error| panic!("{error}"));
    let _ = tracing_subscriber::fmt()
        .with_env_filter("agent=debug")
        .with_test_writer()
        .try_init();
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node {
        root: dir.path().to_owned(),
        server: Server::default(),
        agent: None,
        next_stream: 0,
    };
    node.add_image(&images::busybox_image(IMAGE, "1").unwrap(), "busybox.tar");
    node.start().await;
    let outcome = AssertUnwindSafe(test(&mut node)).catch_unwind().await;
    if node.agent.is_none() {
        node.start().await;
    }
    node.stop(StopMode::RemoveAll).await;
    if let Err(panic) = outcome {
        std::panic::resume_unwind(panic);
    }
    let mounts = lines_of(
        "cat",
        &["/proc/self/mountinfo"],
        dir.path().to_str().unwrap(),
    );
    assert_eq!(mounts, Vec::<String>::new());
}

impl Node {
    pub async fn start(&mut self) {
        let sessions = self.server.sessions();
        self.agent = Some(Running::start(&self.root, &self.server));
        eventually("the agent connects", async || {
            self.server.sessions() > sessions
        })
        .await;
    }

    pub async fn stop(&mut self, mode: StopMode) {
        self.agent.take().unwrap().stop(mode).await;
    }

    /// A path in the agent's data directory.
    pub fn data(&self, path: impl AsRef<Path>) -> PathBuf {
        self.root.join("agent").join(path)
    }

    pub fn add_image(&self, spec: &images::ImageSpec, file: &str) {
        images::build_archive(spec, &self.root.join("images").join(file)).unwrap();
    }

    /// Creates a pod that runs once. `spec` has one container, named `c`.
    pub fn run_once(&self, name: &str, mut spec: Value) {
        spec["restartPolicy"] = json!("Never");
        self.server.create(name, spec);
    }

    /// Waits until a pod of `run_once` has succeeded, and returns its log.
    pub async fn output(&mut self, name: &str) -> String {
        let ended = |status: &Value| status["phase"] == "Succeeded" || status["phase"] == "Failed";
        let status = self
            .server
            .until(&format!("{name}-uid"), "ended", ended)
            .await;
        self.next_stream += 1;
        let (log, _) = self.server.logs(self.next_stream, name, "c", |_| {}).await;
        assert_eq!(status["phase"], "Succeeded", "{name}: {log}\n{status:#}");
        log
    }

    /// Waits until the pod's first container is waiting for this reason, and returns the message.
    pub async fn waiting(&self, name: &str, reason: &str) -> String {
        let waiting = |status: &Value| status["containerStatuses"][0]["state"]["waiting"].clone();
        let uid = format!("{name}-uid");
        let status = self
            .server
            .until(&uid, reason, |status| waiting(status)["reason"] == reason)
            .await;
        waiting(&status)["message"].as_str().unwrap().to_owned()
    }

    /// Waits for an event with this reason whose message contains the text.
    pub async fn event(&self, name: &str, reason: &str, text: &str) {
        let matches =
            |event: &String| event.starts_with(&format!("{reason}: ")) && event.contains(text);
        let seen = async || {
            self.server
                .events(&format!("{name}-uid"))
                .iter()
                .any(matches)
        };
        eventually(&format!("{name} has the event {reason}: {text}"), seen).await;
    }
}

pub async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < deadline, "timed out until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
