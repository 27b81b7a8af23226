//! The scopes of a quota, which narrow it to some pods or some volume claims.

use crate::Text;
use crate::json::or_default;
use serde::Deserialize;

/// What scopes select an object by.
#[derive(Clone, Debug, Default)]
pub(super) enum Traits {
    Pod {
        has_deadline: bool,
        is_best_effort: bool,
        has_cross_namespace_affinity: bool,
        priority_class: Option<Text>,
    },
    /// With the VolumeAttributesClasses that the claim wants, has, or is being changed to.
    VolumeClaim(Vec<Text>),
    /// In no scope.
    #[default]
    Other,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ScopeSelector {
    #[serde(deserialize_with = "or_default")]
    pub match_expressions: Vec<Scope>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Scope {
    scope_name: Text,
    operator: Text,
    #[serde(deserialize_with = "or_default")]
    values: Vec<Text>,
}

impl Scope {
    /// An entry of `spec.scopes`.
    pub fn exists(scope_name: Text) -> Self {
        Self {
            scope_name,
            operator: "Exists".into(),
            values: Vec::new(),
        }
    }

    pub fn matches(&self, traits: &Traits) -> bool {
        match traits {
            Traits::Pod {
                has_deadline,
                is_best_effort,
                has_cross_namespace_affinity,
                priority_class,
            } => match self.scope_name.as_str() {
                "Terminating" => *has_deadline,
                "NotTerminating" => !has_deadline,
                "BestEffort" => *is_best_effort,
                "NotBestEffort" => !is_best_effort,
                "CrossNamespacePodAffinity" => *has_cross_namespace_affinity,
                "PriorityClass" => self.selects(priority_class.as_slice()),
                _ => false,
            },
            Traits::VolumeClaim(classes) => {
                self.scope_name == "VolumeAttributesClass" && self.selects(classes)
            }
            Traits::Other => false,
        }
    }

    /// One matching class is enough.
    fn selects(&self, classes: &[Text]) -> bool {
        let mut listed = classes.iter().map(|class| self.values.contains(class));
        match self.operator.as_str() {
            "In" => listed.any(|is_listed| is_listed),
            "NotIn" => classes.is_empty() || listed.any(|is_listed| !is_listed),
            "Exists" => !classes.is_empty(),
            "DoesNotExist" => classes.is_empty(),
            _ => false,
        }
    }
}
