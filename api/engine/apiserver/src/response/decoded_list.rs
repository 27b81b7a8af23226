//! A list in a form that needs its objects decoded. They are encoded one by one, because a decoded object is many times its text.

use super::metadata_list::{with_items, write};
use super::{Reply, encoder, list_value};
use crate::request::negotiate::{Accept, Encoding, Form};
use encoding::yaml;
use kinds::kind::Kind;
use kinds::table::{self, IncludeObject};
use serde_json::Value;

impl Reply {
    pub(crate) fn decoded_list(
        accept: Accept,
        kind: &Kind,
        metadata: Value,
        objects: impl Iterator<Item = Value>,
        include: IncludeObject,
        now_ms: i64,
    ) -> Self {
        if let Some(encoder) = encoder(accept, kind) {
            let mut items = Vec::new();
            objects.for_each(|object| encoder.list_item(object.to_string().as_bytes(), &mut items));
            let head = encoder.list_head(metadata.to_string().as_bytes(), items.len());
            return Self::new(200, accept.encoding.content_type(), [head, items].concat());
        }
        let none = Vec::<Value>::new();
        let (empty, field) = match accept.form {
            Form::Table => (
                table::table(kind, none, metadata, include, true, now_ms),
                "rows",
            ),
            Form::Partial => (table::partial_list(none, metadata), "items"),
            Form::Whole => (list_value(kind, metadata, none), "items"),
        };
        let items = objects.map(|object| match accept.form {
            Form::Table => table::row(kind, &object, include, now_ms),
            Form::Partial => table::partial(&object),
            Form::Whole => super::json_list::item(kind, object),
        });
        match accept.encoding {
            Encoding::Yaml => Self::new(
                200,
                accept.encoding.content_type(),
                in_yaml(&empty, field, items),
            ),
            Encoding::Json | Encoding::Protobuf => {
                Self::new(200, Encoding::Json.content_type(), in_json(&empty, items))
            }
        }
    }
}

fn in_json(empty: &Value, items: impl Iterator<Item = Value>) -> Vec<u8> {
    with_items(empty, items, |item, json| write(&item, json))
}

fn in_yaml(empty: &Value, field: &str, items: impl Iterator<Item = Value>) -> String {
    let (empty, mut items) = (yaml::to_string(empty), items.peekable());
    let parts = empty.split_once(&format!("\n{field}: []\n"));
    let Some((head, tail)) = parts.filter(|_| items.peek().is_some()) else {
        return empty;
    };
    let mut text = format!("{head}\n{field}:\n");
    text.extend(items.map(|item| yaml::to_string(&Value::Array(vec![item]))));
    text + tail
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_text_is_that_of_the_whole_list() {
        let list = |items: &[Value]| json!({"apiVersion": "v1", "kind": "List", "items": items});
        for count in 0..3 {
            let items = vec![json!({"a": "b\nc\n", "items": []}); count];
            let (empty, whole) = (list(&[]), list(&items));
            assert_eq!(
                in_json(&empty, items.iter().cloned()),
                protocol::to_json(&whole).into_bytes()
            );
            assert_eq!(
                in_yaml(&empty, "items", items.into_iter()),
                yaml::to_string(&whole)
            );
        }
    }
}
