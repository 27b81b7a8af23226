//! Finds the audit events in what kube-apiserver and the clouds' log services write.
//!
//! EKS puts the event as text into a CloudWatch log event. AKS does the same in a resource log, or spreads it over the columns of the
//! table `AKSAudit`. GKE translates it into a Cloud Audit Logs entry.

use std::io::{self, BufRead, Read};

use serde_json::{Value, json};
use types::json::text;

const MAX_DOCUMENT_BYTES: usize = 64 << 20;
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
fn values(document: &[u8]) -> impl Iterator<Item = serde_json::Result<Value>> {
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
        is_native &= is_event(&value);
        unwrap(&value, visit);
    }
    is_native
}

fn is_event(value: &Value) -> bool {
    value["stage"].is_string()
        && value["verb"].is_string()
        && eventstore::Time::parse(text(&value["stageTimestamp"])).is_some()
}

fn unwrap(value: &Value, visit: Visit) {
    match value {
        Value::Array(records) => records.iter().for_each(|it| unwrap(it, visit)),
        Value::String(json) => unwrap(&serde_json::from_str(json).unwrap_or_default(), visit),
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
    json!({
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
