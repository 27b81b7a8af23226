//! A value as JSON, for the patches of mutating admission policies. The copy is charged to the budget, which bounds its size.

use super::budget::{Budget, ENTRY, UNIT};
use super::error::{Error, failed};
use super::time;
use super::value::Value;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};

impl Value<'_> {
    pub fn to_json(&self, budget: &mut Budget) -> Result<Json, Error> {
        budget.charge(UNIT + self.text_bytes())?;
        Ok(match self {
            Self::Null => Json::Null,
            Self::Bool(value) => Json::from(*value),
            Self::Int(number) => Json::from(*number),
            Self::Uint(number) => Json::from(*number),
            Self::Double(number) if number.is_finite() => Json::from(*number),
            Self::String(text) => Json::from(&**text),
            Self::Bytes(bytes) => Json::from(STANDARD.encode(bytes)),
            Self::Duration(nanos) => Json::from(time::format_duration(*nanos)),
            Self::Timestamp(at) => Json::from(time::format_timestamp(at)),
            Self::List(list) => {
                let items = list.to_vec(budget)?;
                let items = items.iter().map(|item| item.to_json(budget));
                Json::Array(items.collect::<Result<_, _>>()?)
            }
            Self::Map(map) => {
                let mut fields = Map::new();
                for (key, value) in map.entries(budget)? {
                    let Self::String(name) = &key else {
                        let (key, ty) = (key.describe(), key.type_name());
                        return Err(failed(format!("map key {key} is of type {ty}, not string")));
                    };
                    budget.charge(ENTRY + name.len())?;
                    fields.insert(name.to_string(), value.to_json(budget)?);
                }
                Json::Object(fields)
            }
            other => {
                let ty = other.type_name();
                return Err(failed(format!("this {ty} cannot be converted to JSON")));
            }
        })
    }
}
