//! `/openapi/v2` as protobuf, the only form that client-go reads.
//!
//! The message is gnostic's `openapi.v2.Document`; the field numbers are those of its `OpenAPIv2.proto`. This covers the
//! parts of OpenAPI that the parent module renders. Each function is named after the message that it builds.

use serde_json::Value;
use types::json::{entries, items};

/// The response's type. Clients also ask for it with `@v1.0`, which is not a valid media type.
pub const CONTENT_TYPE: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
const DEPRECATED_TYPE: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";

/// Whether an `Accept` header prefers protobuf to JSON.
pub fn is_preferred(accept: &str) -> bool {
    let mut best = (0.0, false);
    for clause in accept.split(',') {
        let mut parts = clause.split(';').map(str::trim);
        let is_protobuf = match parts.next().unwrap_or_default() {
            CONTENT_TYPE | DEPRECATED_TYPE => true,
            "application/json" | "application/*" | "*/*" => false,
            _ => continue,
        };
        let quality = parts.find_map(|parameter| parameter.strip_prefix("q=")?.parse::<f32>().ok());
        let quality = quality.unwrap_or(1.0);
        if quality > best.0 {
            best = (quality, is_protobuf);
        }
    }
    best.1
}

/// The start of the document.
pub(super) fn head(info: &Value) -> Vec<u8> {
    let info = Message::default()
        .string(1, &info["title"])
        .string(2, &info["version"]);
    Message::default().bytes(1, b"2.0").message(2, info).0
}

/// Paths and definitions, to append to the document. Decoders merge several of these.
pub(super) fn entries_of(paths: &Value, definitions: &Value) -> Vec<u8> {
    let paths = Message::default().named(2, entries(paths), path_item);
    let definitions = Message::default().named(1, entries(definitions), schema);
    Message::default()
        .message(8, paths)
        .message(9, definitions)
        .0
}

fn path_item(item: &Value) -> Message {
    let methods = ["get", "put", "post", "delete", "options", "head", "patch"];
    let operations = (2..).zip(methods);
    operations
        .fold(Message::default(), |message, (number, method)| {
            message.repeated(number, item.get(method), operation)
        })
        .repeated(9, items(&item["parameters"]).iter(), parameters_item)
}

fn operation(operation: &Value) -> Message {
    let responses = Message::default().named(1, entries(&operation["responses"]), response_value);
    Message::default()
        .strings(1, &operation["tags"])
        .string(5, &operation["operationId"])
        .strings(6, &operation["produces"])
        .strings(7, &operation["consumes"])
        .repeated(8, items(&operation["parameters"]).iter(), parameters_item)
        .message(9, responses)
        .extensions(13, operation)
}

fn parameters_item(parameter: &Value) -> Message {
    let non_body = || {
        Message::default()
            .flag(1, &parameter["required"])
            .string(2, &parameter["in"])
            .string(4, &parameter["name"])
    };
    let parameter = match parameter["in"].as_str() {
        Some("body") => Message::default()
            .string(2, &parameter["name"])
            .string(3, &parameter["in"])
            .flag(4, &parameter["required"])
            .message(5, schema(&parameter["schema"]))
            .within(1),
        Some("path") => non_body().string(5, &parameter["type"]).within(4).within(2),
        _ => non_body().string(6, &parameter["type"]).within(3).within(2),
    };
    parameter.within(1)
}

fn response_value(response: &Value) -> Message {
    Message::default()
        .string(1, &response["description"])
        .repeated(2, response.get("schema"), |inner| schema(inner).within(1))
        .within(1)
}

fn schema(value: &Value) -> Message {
    let wrapped = |inner: &Value| schema(inner).within(1);
    Message::default()
        .string(1, &value["$ref"])
        .string(2, &value["format"])
        .string(3, &value["title"])
        .string(4, &value["description"])
        .double(6, &value["multipleOf"])
        .double(7, &value["maximum"])
        .flag(8, &value["exclusiveMaximum"])
        .double(9, &value["minimum"])
        .flag(10, &value["exclusiveMinimum"])
        .integer(11, &value["maxLength"])
        .integer(12, &value["minLength"])
        .string(13, &value["pattern"])
        .integer(14, &value["maxItems"])
        .integer(15, &value["minItems"])
        .flag(16, &value["uniqueItems"])
        .integer(17, &value["maxProperties"])
        .integer(18, &value["minProperties"])
        .strings(19, &value["required"])
        .repeated(20, items(&value["enum"]).iter(), any)
        .repeated(21, value.get("additionalProperties"), |inner| match inner {
            Value::Bool(allowed) => Message::default().integer(2, &i64::from(*allowed).into()),
            inner => wrapped(inner),
        })
        .repeated(22, value.get("type"), |name| {
            Message::default().string(1, name)
        })
        .repeated(23, value.get("items"), wrapped)
        .repeated(25, value.get("properties"), |properties| {
            Message::default().named(1, entries(properties), schema)
        })
        .repeated(29, value.get("externalDocs"), |docs| {
            Message::default()
                .string(1, &docs["description"])
                .string(2, &docs["url"])
        })
        .repeated(30, value.get("example"), any)
        .extensions(31, value)
}

/// The field holds YAML, of which JSON is a subset.
fn any(value: &Value) -> Message {
    Message::default().bytes(2, value.to_string().as_bytes())
}

/// An encoded message. Each method appends a field by its number, and nothing if the JSON value is absent.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn bytes(mut self, number: u32, bytes: &[u8]) -> Self {
        prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut self.0);
        self
    }

    fn flag(mut self, number: u32, value: &Value) -> Self {
        if value == true {
            prost::encoding::bool::encode(number, &true, &mut self.0);
        }
        self
    }

    fn integer(mut self, number: u32, value: &Value) -> Self {
        if let Some(integer) = value.as_i64() {
            prost::encoding::int64::encode(number, &integer, &mut self.0);
        }
        self
    }

    fn double(mut self, number: u32, value: &Value) -> Self {
        if let Some(double) = value.as_f64() {
            prost::encoding::double::encode(number, &double, &mut self.0);
        }
        self
    }

    fn string(self, number: u32, value: &Value) -> Self {
        match value.as_str() {
            Some(text) => self.bytes(number, text.as_bytes()),
            None => self,
        }
    }

    fn strings(self, number: u32, list: &Value) -> Self {
        items(list)
            .iter()
            .fold(self, |message, item| message.string(number, item))
    }

    fn message(self, number: u32, inner: Self) -> Self {
        self.bytes(number, &inner.0)
    }

    /// This message as the only field of another, as a `oneof` has it.
    fn within(self, number: u32) -> Self {
        Self::default().message(number, self)
    }

    fn repeated<'a>(
        self,
        number: u32,
        values: impl IntoIterator<Item = &'a Value>,
        encode: impl Fn(&Value) -> Self,
    ) -> Self {
        let values = values.into_iter();
        values.fold(self, |message, value| {
            message.message(number, encode(value))
        })
    }

    /// A JSON map, as gnostic's pairs of name and value.
    fn named<'a>(
        self,
        number: u32,
        entries: impl Iterator<Item = (&'a String, &'a Value)>,
        encode: fn(&Value) -> Self,
    ) -> Self {
        entries.fold(self, |message, (name, value)| {
            let pair = Self::default().bytes(1, name.as_bytes());
            message.message(number, pair.message(2, encode(value)))
        })
    }

    fn extensions(self, number: u32, map: &Value) -> Self {
        let extensions = entries(map).filter(|(name, _)| name.starts_with("x-"));
        self.named(number, extensions, any)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn protobuf_is_served_when_accept_prefers_it() {
        for (accept, expected) in [
            (String::new(), false),
            ("application/json, */*".to_owned(), false),
            (DEPRECATED_TYPE.to_owned(), true),
            (format!("{CONTENT_TYPE}, application/json"), true),
            (format!("application/json, {CONTENT_TYPE}"), false),
            (format!("*/*;q=0.5, {CONTENT_TYPE}"), true),
            (format!("{CONTENT_TYPE};q=0"), false),
        ] {
            assert_eq!(is_preferred(&accept), expected, "{accept}");
        }
    }

    #[test]
    fn a_schema_keeps_the_keywords_of_custom_kinds() {
        let encoded = schema(
            &json!({"description": "d", "maximum": 2, "minLength": 1, "additionalProperties": false}),
        );
        let expected: [&[u8]; 4] = [
            b"\x22\x01d",
            b"\x39\0\0\0\0\0\0\0\x40",
            b"\x60\x01",
            b"\xaa\x01\x02\x10\0",
        ];
        assert_eq!(encoded.0, expected.concat());
    }

    #[test]
    fn a_schema_keeps_its_vendor_extensions() {
        let encoded = schema(&json!({"type": "array", "items": {"$ref": "r"}, "x-k": ["a"]}));
        let expected: [&[u8]; 3] = [
            b"\xb2\x01\x07\x0a\x05array",
            b"\xba\x01\x05\x0a\x03\x0a\x01r",
            b"\xfa\x01\x0e\x0a\x03x-k\x12\x07\x12\x05[\"a\"]",
        ];
        assert_eq!(encoded.0, expected.concat());
    }
}
