//! The JSON patch that makes a planned change in the live object, if the changed fields still have their recorded values.

use serde_json::{Value, json};
use types::json::{entries, items, text};

/// Not desired state.
const IGNORED: [&str; 2] = ["/metadata/uid", "/metadata/managedFields"];

/// Fails with the path of a field that has a third value. A field that is as wanted needs no operation.
pub fn operations(recorded: &Value, wanted: &Value, live: &Value) -> Result<Vec<Value>, String> {
    let mut operations = Vec::new();
    add("", [recorded, wanted, live].map(Some), &mut operations)?;
    Ok(operations)
}

fn add(path: &str, sides: [Option<&Value>; 3], operations: &mut Vec<Value>) -> Result<(), String> {
    let [recorded, wanted, live] = sides;
    if recorded == wanted || live == wanted || IGNORED.contains(&path) {
        return Ok(());
    }
    let is_shared_map = live.is_some()
        && live != recorded
        && (path.ends_with("/labels") || path.ends_with("/annotations"));
    let names =
        |list: &[Value]| Option::<Vec<_>>::from_iter(list.iter().map(|it| it.get("name").cloned()));
    match sides {
_ if sides.iter().all(|it| it.map_or(is_shared_map, Value::is_object)) => {
let fields = recorded.into_iter().chain(wanted).flat_map(entries).map(|(name, _)| name);
for name in std::collections::BTreeSet::from_iter(fields) {
add(&format!("{path}/{}", name.replace('~', "~0").replace('/', "~1")), sides.map(|it| it?.get(name)), operations)?;
}
}
[Some(Value::Array(old)), Some(Value::Array(new)), Some(Value::Array(now))] if names(old).is_some() && names(old) == names(new) && names(old) == names(now) => {
for index in 0..old.len() { add(&format!("{path}/{index}"), sides.map(|it| it?.get(index)), operations)?; }
}
_ if live != recorded => return Err(path.to_owned()),
[_, None, _] => operations.push(json!({"op": "remove", "path": path})),
_ => operations.push(json!({"op": if live.is_some() { "replace" } else { "add" }, "path": path, "value": wanted})),
}
    Ok(())
}

/// The field manager that had written the wanted values, or else the one whose values are removed.
pub fn manager<'a>(recorded: &'a Value, wanted: &'a Value) -> &'a str {
    let owner = |(before, after): (&Value, &'a Value)| {
        let mut entries = items(&after["metadata"]["managedFields"])
            .iter()
            .filter(|it| it["subresource"] != "status");
        entries.find(|it| kinds::patch::ownership::owns_change(&it["fieldsV1"], before, after))
    };
    [(recorded, wanted), (wanted, recorded)]
        .into_iter()
        .find_map(owner)
        .map_or("reckon", |it| text(&it["manager"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_fields_are_sent_and_guarded() {
        for (sides, expected) in [
            (
                r#"[{"a":2,"b":1}, {"a":1,"b":1}, {"a":2,"b":5}]"#,
                "replace /a",
            ),
            (r#"[{"a":2}, {"a":1}, {"a":3}]"#, "conflict /a"),
            (r#"[{"a":2}, {"a":1}, {"a":1}]"#, ""),
            (r#"[{}, {"a/b":1}, {}]"#, "add /a~1b"),
            (
                r#"[{"labels":{"a":1}}, {}, {"labels":{"a":1,"b":1}}]"#,
                "remove /labels/a",
            ),
            (
                r#"[{"probe":{"a":1}}, {}, {"probe":{"a":1,"b":1}}]"#,
                "conflict /probe",
            ),
            (
                r#"[[{"name":"x","a":2}], [{"name":"x"}], [{"name":"x","a":2,"b":1}]]"#,
                "remove /0/a",
            ),
            (
                r#"[[{"name":"x","a":2}], [{"name":"x"}], [{"name":"y","a":2}]]"#,
                "conflict ",
            ),
        ] {
            let [recorded, wanted, live]: [Value; 3] = serde_json::from_str(sides).unwrap();
            let shown = match operations(&recorded, &wanted, &live) {
                Ok(all) => String::from_iter(
                    all.iter()
                        .map(|it| format!("{} {}", text(&it["op"]), text(&it["path"]))),
                ),
                Err(path) => format!("conflict {path}"),
            };
            assert_eq!(shown, expected, "{sides}");
        }
    }
}
