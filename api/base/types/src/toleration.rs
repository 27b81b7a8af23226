//! Tolerations, and which taints they match (Kubernetes' documentation, "Taints and Tolerations").

use crate::Text;
use crate::json::or_default;
use serde::Deserialize;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Toleration {
    #[serde(deserialize_with = "or_default")]
    pub key: Text,
    #[serde(deserialize_with = "or_default")]
    pub operator: Text,
    #[serde(deserialize_with = "or_default")]
    pub value: Text,
    #[serde(deserialize_with = "or_default")]
    pub effect: Text,
    pub toleration_seconds: Option<i64>,
}

impl Toleration {
    /// True if it is about taints with this key and effect, whatever their value. An empty key or effect stands for all.
    pub fn applies_to(&self, key: &str, effect: &str) -> bool {
        (self.key.is_empty() || self.key == key)
            && (self.effect.is_empty() || self.effect == effect)
    }

    /// True if it tolerates the taint `key=value:effect`.
    pub fn tolerates(&self, key: &str, value: &str, effect: &str) -> bool {
        self.applies_to(key, effect)
            && match self.operator.as_str() {
                "Exists" => true,
                "" | "Equal" => self.value == value && !self.key.is_empty(),
                _ => false,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerations_match_taints() {
        // Whether the toleration applies to the taint k=v:NoSchedule, and whether it tolerates it.
        for (key, operator, value, effect, expected) in [
            ("k", "Equal", "v", "NoSchedule", (true, true)),
            ("k", "", "v", "", (true, true)),
            ("k", "Equal", "other", "NoSchedule", (true, false)),
            ("k", "Exists", "", "NoExecute", (false, false)),
            ("k", "Exists", "", "", (true, true)),
            ("", "Exists", "", "", (true, true)),
            ("", "Equal", "v", "", (true, false)),
            ("other", "Exists", "", "", (false, false)),
        ] {
            let toleration = Toleration {
                key: key.into(),
                operator: operator.into(),
                value: value.into(),
                effect: effect.into(),
                toleration_seconds: None,
            };
            let found = (
                toleration.applies_to("k", "NoSchedule"),
                toleration.tolerates("k", "v", "NoSchedule"),
            );
            assert_eq!(found, expected, "{toleration:?}");
        }
    }
}
