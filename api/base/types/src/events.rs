//! Builds core/v1 Event objects, for controllers and for agents' reports.
//!
//! An Event's name derives from its subject, reason and message, so a repetition finds the same object and counts it up.

use serde_json::{Value, json};

/// The `type` of an Event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Normal,
    Warning,
}

impl Severity {
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Normal, Self::Warning]
            .into_iter()
            .find(|severity| severity.as_str() == text)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "Normal",
            Self::Warning => "Warning",
        }
    }
}

/// What an Event says, and which component reports it.
#[derive(Clone, Debug)]
pub struct EventSpec<'a> {
    pub component: &'a str,
    pub severity: Severity,
    pub reason: &'a str,
    pub message: String,
}

/// The object that an Event is about.
#[derive(Clone, Copy, Debug, Default)]
pub struct InvolvedObject<'a> {
    pub api_version: &'a str,
    pub kind: &'a str,
    /// Empty for a cluster-scoped object.
    pub namespace: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
    pub resource_version: Option<u64>,
    /// `spec.containers{web}`, or empty.
    pub field_path: &'a str,
}

impl<'a> InvolvedObject<'a> {
    /// The namespace of the Events about this object.
    pub fn event_namespace(&self) -> &'a str {
        if self.namespace.is_empty() {
            "default"
        } else {
            self.namespace
        }
    }

    fn to_value(self) -> Value {
        let mut object = json!({"kind": self.kind});
        if !self.namespace.is_empty() {
            object["namespace"] = json!(self.namespace);
        }
        object["name"] = json!(self.name);
        object["uid"] = json!(self.uid);
        object["apiVersion"] = json!(self.api_version);
        if let Some(version) = self.resource_version {
            object["resourceVersion"] = json!(version.to_string());
        }
        if !self.field_path.is_empty() {
            object["fieldPath"] = json!(self.field_path);
        }
        object
    }
}

impl EventSpec<'_> {
    /// The Event of a first occurrence. `host` is the reporting node, if any; `now` is in RFC 3339.
    pub fn build(
        &self,
        name: &str,
        about: &InvolvedObject,
        host: Option<&str>,
        now: &str,
    ) -> Value {
        let mut source = json!({"component": self.component});
        if let Some(host) = host {
            source["host"] = json!(host);
        }
        json!({
            "kind": "Event", "apiVersion": "v1",
            "metadata": {"name": name, "namespace": about.event_namespace()},
            "involvedObject": about.to_value(),
            "reason": self.reason, "message": self.message,
            "source": source,
            "firstTimestamp": now, "lastTimestamp": now, "count": 1,
            "type": self.severity.as_str(),
            "eventTime": null,
            "reportingComponent": self.component, "reportingInstance": host.unwrap_or_default(),
        })
    }
}

/// A stored Event with one more occurrence counted.
pub fn repeated(mut event: Value, now: &str) -> Value {
    event["count"] = json!(event["count"].as_i64().unwrap_or(0) + 1);
    event["lastTimestamp"] = json!(now);
    event
}

/// `<subject>.<16 hex digits>`. `digest` is a hash of the fields that are equal in a repetition of the Event.
pub fn event_name(subject: &str, digest: [u8; 32]) -> String {
    let [a, b, c, d, e, f, g, h, ..] = digest;
    let number = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
    format!("{subject}.{number:016x}")
}

/// The name of the involved object, given a name made by [`event_name`].
pub fn subject_name(event_name: &str) -> Option<&str> {
    Some(event_name.rsplit_once('.')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_the_subject_and_the_start_of_the_digest() {
        let name = event_name("a.b", std::array::from_fn(|index| index as u8));
        assert_eq!(name, "a.b.0001020304050607");
        assert_eq!(subject_name(&name), Some("a.b"));
    }

    #[test]
    fn events_of_controllers_and_agents() {
        let spec = EventSpec {
            component: "c",
            severity: Severity::Warning,
            reason: "r",
            message: "m".into(),
        };
        let node = InvolvedObject {
            api_version: "v1",
            kind: "Node",
            name: "a.b",
            uid: "u",
            ..Default::default()
        };
        let pod = InvolvedObject {
            kind: "Pod",
            namespace: "ns",
            ..node
        };
        for (about, host, namespace, involved, source) in [
            (
                InvolvedObject {
                    resource_version: Some(7),
                    ..node
                },
                None,
                "default",
                json!({"kind": "Node", "name": "a.b", "uid": "u", "apiVersion": "v1", "resourceVersion": "7"}),
                json!({"component": "c"}),
            ),
            (
                pod,
                Some("n1"),
                "ns",
                json!({"kind": "Pod", "namespace": "ns", "name": "a.b", "uid": "u", "apiVersion": "v1"}),
                json!({"component": "c", "host": "n1"}),
            ),
            (
                InvolvedObject {
                    field_path: "spec",
                    ..pod
                },
                Some("n1"),
                "ns",
                json!({"kind": "Pod", "namespace": "ns", "name": "a.b", "uid": "u", "apiVersion": "v1", "fieldPath": "spec"}),
                json!({"component": "c", "host": "n1"}),
            ),
        ] {
            let name = "a.b.0";
            let expected = json!({
                "kind": "Event", "apiVersion": "v1", "metadata": {"name": name, "namespace": namespace},
                "involvedObject": involved, "reason": "r", "message": "m", "source": source,
                "firstTimestamp": "now", "lastTimestamp": "now", "count": 1, "type": "Warning", "eventTime": null,
                "reportingComponent": "c", "reportingInstance": host.unwrap_or(""),
            });
            assert_eq!(
                spec.build(name, &about, host, "now").to_string(),
                expected.to_string()
            );
        }
    }

    #[test]
    fn a_repetition_is_counted() {
        // As in Kubernetes, a missing count is 0.
        for (before, count) in [
            (json!({"count": 3, "lastTimestamp": "then"}), 4),
            (json!({}), 1),
        ] {
            assert_eq!(
                repeated(before, "now"),
                json!({"count": count, "lastTimestamp": "now"})
            );
        }
    }

    #[test]
    fn only_two_types_exist() {
        let found = ["Normal", "Warning", "normal"].map(Severity::parse);
        assert_eq!(
            found,
            [Some(Severity::Normal), Some(Severity::Warning), None]
        );
    }
}
