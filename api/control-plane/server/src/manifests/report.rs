//! Tells the operator about a file, in the log and in an Event in `kube-system`, without repeating itself.

use apiserver::registry::{Plan, Registry};
use apiserver::server_write;
use eventstore::{Digest, Intent, Key, View};
use protocol::{AppliedObject, ApplyEffect};
use std::time::Duration;
use tokio::time::Instant;
use types::events::{self, EventSpec, InvolvedObject, Severity};
use types::write::Operation;

const NAMESPACE: &str = "kube-system";
const COMPONENT: &str = "manifests";
/// Events expire after an hour, so that of a lasting problem is renewed.
const RENEW_AFTER: Duration = Duration::from_mins(30);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// Different messages that are logged for one version of a file. A webhook's message may differ at each attempt.
const MAX_MESSAGES: usize = 5;
const MAX_MESSAGE_BYTES: usize = 1_024;

#[derive(Clone, Copy)]
pub enum Problem {
    Failed,
    /// Another server's copy was applied later.
    Superseded,
}

/// What has been reported about one version of a file.
#[derive(Default)]
pub struct Reports {
    logged: Vec<String>,
    renew_at: Option<Instant>,
}

impl Reports {
    /// May be called at any rate while the problem lasts.
    pub async fn problem(
        &mut self,
        registry: &Registry,
        file: &str,
        problem: Problem,
        message: &str,
    ) {
        let message = &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)];
        let (reason, line) = match problem {
            Problem::Failed => (
                "ApplyManifestFailed",
                "failed to apply a manifest; retrying",
            ),
            Problem::Superseded => (
                "ManifestSuperseded",
                "the servers' copies of a manifest differ",
            ),
        };
        if self.logged.len() < MAX_MESSAGES && !self.logged.iter().any(|it| it == message) {
            tracing::warn!(file, error = message, "{line}");
            self.logged.push(message.to_owned());
        } else if self.renew_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let is_written = write_event(registry, file, Severity::Warning, reason, message).await;
        self.renew_at = Some(Instant::now() + if is_written { RENEW_AFTER } else { RETRY_AFTER });
    }
}

pub async fn applied(registry: &Registry, file: &str, objects: &[AppliedObject]) {
    for object in objects {
        for warning in &object.warnings {
            tracing::warn!(
                source = object.source,
                warning,
                "a manifest was applied with a warning"
            );
        }
    }
    let count = |effect| objects.iter().filter(|it| it.result == effect).count();
    let (created, configured, unchanged) = (
        count(ApplyEffect::Created),
        count(ApplyEffect::Configured),
        count(ApplyEffect::Unchanged),
    );
    tracing::info!(file, created, configured, unchanged, "applied a manifest");
    let message = format!("{created} created, {configured} configured, {unchanged} unchanged");
    write_event(
        registry,
        file,
        Severity::Normal,
        "AppliedManifest",
        &message,
    )
    .await;
}

/// Creates the Event or counts it up. Returns whether it was written.
async fn write_event(
    registry: &Registry,
    file: &str,
    severity: Severity,
    reason: &str,
    message: &str,
) -> bool {
    let server = registry.replica().name();
    let spec = EventSpec {
        component: COMPONENT,
        severity,
        reason,
        message: format!("{server}: {message}"),
    };
    let about = InvolvedObject {
        api_version: "reckon.dev/v1",
        kind: "Manifest",
        namespace: NAMESPACE,
        name: file,
        ..InvolvedObject::default()
    };
    // A path is not a valid name.
    let digest = Digest::of(&[file.as_bytes(), spec.message.as_bytes()]);
    let name = events::event_name("manifest", digest.0);
    let key = Key::new("events", NAMESPACE, name.as_str());
    let mut planner = |view: &View| {
        let now = registry.replica().now().to_string();
        let (intent, operation) = match view.get(&key) {
            Some(stored) => (
                Intent::Update,
                Operation::Update(events::repeated(stored.to_value(), &now)),
            ),
            None => (
                Intent::Create,
                Operation::Create(spec.build(&name, &about, Some(server), &now)),
            ),
        };
        Ok(Plan::new(
            intent,
            vec![registry.resolve(key.clone(), operation)?],
        ))
    };
    let written = server_write::objects(registry, &mut planner).await;
    if let Err(error) = &written {
        tracing::debug!(file, %error, "failed to write the Event of a manifest");
    }
    written.is_ok()
}
