//! The Events that an agent causes: about its own pods and Node, and about labels that its node was refused.

use super::{ReportError, Writer};
use agent_protocol::proto::PodEvent;
use eventstore::{Digest, Intent, Key, Object, Time};
use types::events::{self, EventSpec, InvolvedObject, Severity};
use types::write::Operation;

const EVENTS: &str = "events";
/// Kubernetes' limit for the note of an Event, and far more than a reason or a field path needs.
const TEXT_BYTES_MAX: usize = 1_024;
/// An earlier time comes from a wrong clock, and would have the Event expire too soon.
const MAX_DELAY_MS: i64 = 1_800_000;

pub(super) fn is_about_node(report: &PodEvent) -> bool {
    report.namespace.is_empty() && report.name.is_empty() && report.uid.is_empty()
}

impl Writer {
    /// The queue has checked that the pod is this node's.
    pub(super) async fn write_pod_event(&self, report: &PodEvent) -> Result<(), ReportError> {
        let Some(severity) = Severity::parse(&report.r#type) else {
            let reason = "the type of an Event must be Normal or Warning";
            return Err(ReportError::Invalid(reason.to_owned()));
        };
        let time = occurred(&report.time, self.replica.now());
        if is_about_node(report) {
            return self
                .write_node_event(severity, &report.reason, &report.message, time)
                .await;
        }
        let involved = InvolvedObject {
            api_version: "v1",
            kind: "Pod",
            namespace: &report.namespace,
            name: &report.name,
            uid: &report.uid,
            resource_version: None,
            field_path: truncated(&report.field_path),
        };
        self.write_event_at(&involved, severity, &report.reason, &report.message, time)
            .await
    }

    pub(super) async fn write_node_event(
        &self,
        severity: Severity,
        reason: &str,
        message: &str,
        time: Time,
    ) -> Result<(), ReportError> {
        let node = self.replica.view().get(&self.node_key()).cloned();
        let Some(uid) = node.map(|node| node.uid().to_string()) else {
            return Ok(());
        };
        let involved = InvolvedObject {
            api_version: "v1",
            kind: "Node",
            name: &self.node,
            uid: &uid,
            ..InvolvedObject::default()
        };
        self.write_event_at(&involved, severity, reason, message, time)
            .await
    }

    pub(super) async fn write_event(
        &self,
        involved: &InvolvedObject<'_>,
        severity: Severity,
        reason: &str,
        message: &str,
    ) -> Result<(), ReportError> {
        self.write_event_at(involved, severity, reason, message, self.replica.now())
            .await
    }

    /// Equal events are counted in one object.
    async fn write_event_at(
        &self,
        involved: &InvolvedObject<'_>,
        severity: Severity,
        reason: &str,
        message: &str,
        time: Time,
    ) -> Result<(), ReportError> {
        let parts = [involved.uid, reason, message, involved.field_path].map(str::as_bytes);
        let name = events::event_name(involved.name, Digest::of(&parts).0);
        let key = Key::new(EVENTS, involved.event_namespace(), name.as_str());
        let event = EventSpec {
            component: "kubelet",
            severity,
            reason: truncated(reason),
            message: truncated(message).to_owned(),
        };
        let now = time.to_string();
        let decide = |current: Option<&Object>| {
            Some(match current {
                None => (
                    Intent::Create,
                    vec![Operation::Create(event.build(
                        &name,
                        involved,
                        Some(&self.node),
                        &now,
                    ))],
                ),
                Some(object) => (
                    Intent::Update,
                    vec![Operation::Update(events::repeated(object.to_value(), &now))],
                ),
            })
        };
        match self.change(&key, &decide).await {
            // Most often its namespace is being deleted.
            Err(ReportError::Invalid(error) | ReportError::Denied(error)) => {
                tracing::debug!(%key, error, "failed to record an Event");
                Ok(())
            }
            result => result,
        }
    }
}

fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn occurred(reported: &str, now: Time) -> Time {
    Time::parse(reported)
        .filter(|time| (0..=MAX_DELAY_MS).contains(&now.since_ms(*time)))
        .unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_keeps_the_nodes_time_unless_its_clock_is_wrong() {
        let at = |clock: &str| format!("2026-01-01T{clock}Z");
        for (reported, stored) in [
            ("06:39:14", "06:39:14"),
            ("07:00:00", "06:41:56"),
            ("01:00:00", "06:41:56"),
            ("", "06:41:56"),
        ] {
            assert_eq!(
                occurred(&at(reported), Time::parse(&at("06:41:56")).unwrap()).to_string(),
                at(stored)
            );
        }
    }
}
