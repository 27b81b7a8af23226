//! Makes quantities compare by value: one that a write only respells, `512Mi` as `536870912`, keeps its stored spelling.
//!
//! After that, plain equality is right for immutability, generations, field ownership, no-op updates and template hashes.

use super::{by_element, item_element};
use schema::{ListType, Schema, Shape, Type};
use serde_json::Value;
use types::json::equal;
use types::quantity::Quantity;

/// Gives each quantity in `new` the spelling that it has in `old`, if the values are equal.
pub fn keep_spelling(schema: &Schema, old: &Value, new: &mut Value) {
    // A custom resource has no quantities.
    if schema.definition().is_some() {
        return;
    }
    match (&schema.shape, new) {
        (Shape::Quantity, new)
            if Quantity::from_json(old)
                .is_some_and(|old| Quantity::from_json(new) == Some(old)) =>
        {
            *new = old.clone();
        }
        (Shape::Struct(_), Value::Object(new)) => {
            for (name, new) in new {
                if let Some(field) = schema.field(name) {
                    inside(&field.ty, &field.list, &old[name], new);
                }
            }
        }
        _ => {}
    }
}

fn inside(ty: &Type, list: &ListType, old: &Value, new: &mut Value) {
    if old.is_null() || equal(old, new) {
        return;
    }
    let inner = |ty: &Type, old: &Value, new: &mut Value| inside(ty, &ListType::Atomic, old, new);
    match (ty, old, new) {
        (Type::Named(named), old, new) => keep_spelling(named.schema(), old, new),
        (Type::Map(ty), old, Value::Object(new)) => {
            for (key, new) in new {
                if is_rounded(ty, &old[key], new) {
                    *new = old[key].clone();
                } else {
                    inner(ty, &old[key], new)
                }
            }
        }
        (Type::List(ty), Value::Array(old), Value::Array(new)) if *list == ListType::Atomic => {
            old.iter()
                .zip(new)
                .for_each(|(old, new)| inner(ty, old, new));
        }
        (Type::List(ty), Value::Array(old), Value::Array(new)) => {
            // Each old item is used once, so that repeated keys pair up in order.
            let mut old = by_element(ty, list, old);
            for new in new.iter_mut().rev() {
                let key = item_element(ty, list, new).ok();
                if let Some(old) = key.and_then(|key| old.get_mut(&key)?.pop()) {
                    inner(ty, old, new);
                }
            }
        }
        _ => {}
    }
}

/// Defaults round a resource list up to thousandths. The first release did not, and rounding what it stored is no change.
fn is_rounded(ty: &Type, old: &Value, new: &Value) -> bool {
    let is_quantity = ty
        .schema()
        .is_some_and(|schema| matches!(schema.shape, Shape::Quantity));
    is_quantity
        && Quantity::from_json(old).is_some_and(|old| {
            Quantity::from_json(new)
                .is_some_and(|new| new > old && new == Quantity::milli(old.milli_value()))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::SchemaSet;
    use serde_json::json;

    /// Kubernetes keeps the exponent of a bare JSON number, and stores `500e-3`.
    #[test]
    fn a_bare_number_with_an_exponent_keeps_its_value() {
        let schema = SchemaSet::builtin()
            .get("io.k8s.api.core.v1.ResourceRequirements")
            .unwrap();
        let sent = encoding::json::parse(br#"{"limits": {"cpu": 5E-01}}"#)
            .unwrap()
            .value;
        let stored = schema::decode::convert(schema, sent).unwrap().value;
        assert_eq!(
            Quantity::from_json(&stored["limits"]["cpu"]),
            Some(Quantity::parse("500e-3").unwrap())
        );
    }

    #[test]
    fn only_equal_quantities_take_the_old_spelling() {
        let schema = SchemaSet::builtin()
            .get("io.k8s.api.core.v1.PodSpec")
            .unwrap();
        let container = |name: &str, memory: Value, value: &str| json!({"name": name, "env": [{"name": "E", "value": value}], "resources": {"limits": {"memory": memory}}});
        let old = json!({"containers": [container("a", json!("1Ki"), "1Ki"), container("b", json!("1500m"), ""), container("d", json!("100u"), "")]});
        // name, sent, stored
        let rows = [
            ("a", json!("1024"), json!("1Ki")),
            ("a", json!("1025"), json!("1025")),
            ("a", json!("nonsense"), json!("nonsense")),
            ("b", json!(1.5), json!("1500m")),
            ("c", json!("1024"), json!("1024")),
            ("d", json!("1m"), json!("100u")),
            ("d", json!("2m"), json!("2m")),
        ];
        for (name, sent, stored) in rows {
            let mut new = json!({"containers": [container(name, sent, "1024")]});
            keep_spelling(schema, &old, &mut new);
            assert_eq!(
                new,
                json!({"containers": [container(name, stored, "1024")]})
            );
        }
    }
}
