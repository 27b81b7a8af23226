//! Finds the audit events in what kube-apiserver and the clouds' log services write.
//!
//! EKS puts the event as text into a CloudWatch log event. AKS does the same in a resource log, or spreads it over the columns of the
//! table `AKSAudit`. GKE translates it into a Cloud Audit Logs entry.

use std::io::{self, BufRead, Read};

use encoding::weight;
use serde::Deserialize;
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use types::json::text;

use super::request::HIDES_CREATION;

pub const MAX_DOCUMENT_BYTES: usize = 64 << 20;
/// Of what is decoded at once. A record can have an object twice.
pub const MAX_WEIGHT: usize = 2 * weight::MAX;
/// The lists and envelopes around a record, in a document that is too heavy to be decoded whole.
const MAX_NESTING: usize = 8;
/// Where an envelope has its records, as a list or as text.
const CONTENTS: [&str; 7] = [
    "/events",
    "/logEvents",
    "/records",
    "/items",
    "/message",
    "/properties/log",
    "/log_s",
];
const AKS_COLUMNS: [(&str, &str); 14] = [
    ("AuditId", "auditID"),
    ("ImpersonatedUser", "impersonatedUser"),
    ("ObjectRef", "objectRef"),
    ("RequestObject", "requestObject"),
    ("RequestReceivedTime", "requestReceivedTimestamp"),
    ("RequestUri", "requestURI"),
    ("ResponseObject", "responseObject"),
    ("ResponseStatus", "responseStatus"),
    ("SourceIps", "sourceIPs"),
    ("Stage", "stage"),
    ("StageReceivedTime", "stageTimestamp"),
    ("User", "user"),
    ("UserAgent", "userAgent"),
    ("Verb", "verb"),
];

/// Gets None for a record in no known form.
pub type Visit<'a> = &'a mut dyn FnMut(Option<&Value>);

/// Cuts a stream into documents: single lines, or indented JSON whose brackets are in the first column.
#[derive(Default)]
pub struct Documents {
    pending: Vec<u8>,
}

impl Documents {
    /// None at the end of the input, where an unfinished document waits for more.
    pub fn next(&mut self, input: &mut dyn BufRead) -> io::Result<Option<Vec<u8>>> {
        while input
            .take(MAX_DOCUMENT_BYTES as u64)
            .read_until(b'\n', &mut self.pending)?
            > 0
        {
            let text = self.pending.trim_ascii_end();
            let is_whole = match &self.pending[..] {
                [b'{' | b'[', b'\r' | b'\n', ..] => {
                    text.ends_with(b"\n}") || text.ends_with(b"\n]")
                }
                [.., b'\n'] => true,
                _ => {
                    text.ends_with(b"]")
                        && serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok()
                        || text.ends_with(b"}") && values(text).all(|it| it.is_ok())
                }
            };
            if is_whole || self.pending.len() >= MAX_DOCUMENT_BYTES {
                return Ok(Some(std::mem::take(&mut self.pending)));
            }
        }
        Ok(None)
    }

    pub fn is_unfinished(&self) -> bool {
        !self.pending.is_empty()
    }
}

/// `aws logs tail` and an export to S3 put a time before the JSON.
fn values(document: &[u8]) -> impl Iterator<Item = serde_json::Result<&RawValue>> {
    let start = document
        .iter()
        .position(|it| matches!(it, b'{' | b'['))
        .unwrap_or(0);
    serde_json::Deserializer::from_slice(&document[start..]).into_iter()
}

/// True if the document is a line of kube-apiserver's own log, or empty.
pub fn read(document: &[u8], visit: Visit) -> bool {
    let mut is_native = matches!(document.trim_ascii(), [] | [b'{', ..]);
    for value in values(document) {
        let Ok(value) = value else {
            visit(None);
            return false;
        };
        is_native &= read_value(value.get(), MAX_NESTING, visit);
    }
    is_native
}

/// The fields of `CONTENTS` that hold lists.
#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow, alias = "logEvents", alias = "records", alias = "items")]
    events: &'a RawValue,
}

struct EachItem<'a> {
    nesting: usize,
    visit: Visit<'a>,
}

impl<'de> Visitor<'de> for EachItem<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        formatter.write_str("a list of records")
    }

    fn visit_seq<List: SeqAccess<'de>>(self, mut list: List) -> Result<(), List::Error> {
        while let Some(item) = list.next_element::<&RawValue>()? {
            read_value(item.get(), self.nesting, self.visit);
        }
        Ok(())
    }
}

/// True if the value is itself an audit event.
fn read_value(json: &str, nesting: usize, visit: Visit) -> bool {
    if weight::of_json(json.as_bytes()) <= MAX_WEIGHT {
        let value = serde_json::from_str(json).unwrap_or_default();
        unwrap(&value, visit);
        return is_event(&value);
    }
    // serde would also take a list of one item for the envelope.
    let envelope = json
        .starts_with('{')
        .then(|| serde_json::from_str::<Envelope>(json).ok());
    let list = envelope.flatten().map_or(json, |it| it.events.get());
    let is_read = nesting.checked_sub(1).is_some_and(|nesting| {
        let mut items = serde_json::Deserializer::from_str(list);
        items.deserialize_seq(EachItem { nesting, visit }).is_ok()
    });
    if !is_read {
        visit(None);
    }
    false
}

fn is_event(value: &Value) -> bool {
    value["stage"].is_string()
        && value["verb"].is_string()
        && eventstore::Time::parse(text(&value["stageTimestamp"])).is_some()
}

fn unwrap(value: &Value, visit: Visit) {
    match value {
        Value::Array(records) => records.iter().for_each(|it| unwrap(it, visit)),
        Value::String(json) => {
            read_value(json, 0, visit);
        }
        _ if is_event(value) => visit(Some(value)),
        _ if value["protoPayload"]["serviceName"] == "k8s.io" => {
            visit(Some(&of_gke(value)).filter(|it| is_event(it)))
        }
        _ if value["StageReceivedTime"].is_string() => {
            // The command line prints a dynamic column as text.
            let column = |name: &str| {
                serde_json::from_str(text(&value[name])).unwrap_or_else(|_| value[name].clone())
            };
            visit(
                Some(
                    &AKS_COLUMNS
                        .iter()
                        .map(|(name, field)| (*field, column(name)))
                        .collect(),
                )
                .filter(|it| is_event(it)),
            );
        }
        _ => match CONTENTS.iter().find_map(|it| value.pointer(it)) {
            Some(content) => unwrap(content, visit),
            None => visit(None),
        },
    }
}

fn of_gke(entry: &Value) -> Value {
    let payload = &entry["protoPayload"];
    let (caller, path) = (
        &payload["requestMetadata"],
        Vec::from_iter(text(&payload["resourceName"]).split('/')),
    );
    let (namespace, rest) = match path.get(2..).unwrap_or_default() {
        own @ (["namespaces", _] | ["namespaces", _, "status" | "finalize"]) => ("", own),
        ["namespaces", namespace, rest @ ..] => (*namespace, rest),
        rest => ("", rest),
    };
    // The status is gRPC's, and is left out on success.
    let code = if payload["status"]["code"].as_u64().unwrap_or(0) == 0 {
        200
    } else {
        400
    };
    let is_dry_run = entry["labels"]["command.gke.io/dryRun"].is_string();
    json!({
        HIDES_CREATION: true, "requestURI": if is_dry_run { "?dryRun=All" } else { "" },
        "auditID": entry["insertId"], "stage": "ResponseComplete", "verb": text(&payload["methodName"]).rsplit('.').next(),
        "user": {"username": payload["authenticationInfo"]["principalEmail"]},
        "userAgent": caller["callerSuppliedUserAgent"], "sourceIPs": [caller["callerIp"]],
        "objectRef": {"apiGroup": path.first().filter(|it| **it != "core"), "namespace": namespace, "resource": rest.first(), "name": rest.get(1), "subresource": rest.get(2)},
        "responseStatus": {"code": code}, "requestObject": payload["request"], "responseObject": payload["response"],
        "requestReceivedTimestamp": entry["timestamp"], "stageTimestamp": entry["timestamp"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heavy_document_is_read_record_by_record() {
        let event =
            r#"{"stage":"ResponseComplete","verb":"get","stageTimestamp":"2026-01-01T00:00:00Z"}"#;
        let zeros = "0,".repeat(MAX_WEIGHT / weight::ITEM);
        let heavy = format!(r#"{{"stage":"ResponseComplete","requestObject":[{zeros}0]}}"#);
        let mut found = String::new();
        let document = format!(r#"{{"kind":"EventList","items":[[{event},{heavy},{event}]]}}"#);
        read(document.as_bytes(), &mut |event| {
            found.push(event.map_or('?', |_| 'e'))
        });
        assert_eq!(found, "e?e");
    }

    #[test]
    fn gke_hides_a_creation_by_a_patch_and_labels_a_dry_run() {
        let entry = |labels: Value| {
            let payload = json!({"methodName": "io.k8s.core.v1.pods.patch", "resourceName": "core/v1/namespaces/shop/pods/a"});
            of_gke(
                &json!({"timestamp": "2026-01-01T00:00:00Z", "labels": labels, "protoPayload": payload}),
            )
        };
        let (_, apply) = super::super::request::parse(&entry(json!({}))).unwrap();
        assert!(
            apply.may_cause(super::super::Action::Create)
                && apply.may_cause(super::super::Action::Update)
        );
        let dry_run = entry(json!({"command.gke.io/dryRun": "All"}));
        assert!(super::super::request::parse(&dry_run).is_none());
    }

    #[test]
    fn each_form_gives_the_same_write() {
        let (time, target) = (
            "2026-01-01T00:00:00.5Z",
            json!({"resource": "pods", "namespace": "shop", "name": "a"}),
        );
        let event = json!({"stage": "ResponseComplete", "verb": "patch", "user": {"username": "ann"}, "responseStatus": {"code": 200},
            "objectRef": target, "requestReceivedTimestamp": time, "stageTimestamp": time}).to_string();
        let gke = |code| {
            json!([{"timestamp": time, "protoPayload": {"serviceName": "k8s.io", "methodName": "io.k8s.core.v1.pods.patch",
            "resourceName": "core/v1/namespaces/shop/pods/a", "authenticationInfo": {"principalEmail": "ann"}, "status": {"code": code}}}])
        };
        let row = json!({"Stage": "ResponseComplete", "Verb": "patch", "User": r#"{"username":"ann"}"#, "ResponseStatus": {"code": 200},
            "ObjectRef": target.to_string(), "RequestReceivedTime": time, "StageReceivedTime": time});
        // One letter for each record: the write, another request, or unreadable.
        for (input, expected) in [
            (format!("{event}\r\n\n[{event}]"), "ww"),
            (format!("{time} kube-apiserver-audit-1 {event}\n"), "w"),
            (
                format!(
                    "{:#}\n",
                    json!({"events": [{"message": event}, {"message": "I0101 started"}]})
                ),
                "w?",
            ),
            (
                json!({"logEvents": [{"message": event}]})
                    .to_string()
                    .repeat(2),
                "ww",
            ),
            (format!("{:#}\n{:#}", gke(0), gke(7)), "wo"),
            (
                json!({"records": [{"category": "kube-audit", "properties": {"log": event}}]})
                    .to_string(),
                "w",
            ),
            (format!("{:#}", json!([row, {"log_s": event}])), "ww"),
            (
                format!("verb: patch\n{{}}\n{}\n{event}", &event[..40]),
                "???w",
            ),
        ] {
            let (mut documents, mut rest, mut found) =
                (Documents::default(), input.as_bytes(), String::new());
            while let Some(document) = documents.next(&mut rest).unwrap() {
                read(&document, &mut |event| {
                    found.push(match event.map(super::super::request::parse) {
                        Some(Some((key, it)))
                            if key.to_string() == "pods/shop/a"
                                && it.explanation.author.user == "ann" =>
                        {
                            'w'
                        }
                        Some(_) => 'o',
                        None => '?',
                    })
                });
            }
            assert_eq!(found, expected, "{input}");
        }
    }
}
