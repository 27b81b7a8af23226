//! The settings in the log: the object ClusterSettings, and the hidden record of what the servers' flags have written into it.
//!
//! Only a server writes the record, so an object without it counts for nothing: anybody could have created that under an earlier release.
//! A field that differs from the record has been edited, and an undo of the edit makes it follow the flags again.

use crate::setting::{Section, Setting};
use crate::table;
use crate::values::Settings;
use eventstore::{Hidden, Key, Object, View};
use serde::{Deserialize, Serialize};
use types::cluster_settings::{NAME, RESOURCE};
use uuid::Uuid;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stored {
    pub cluster: Uuid,
    /// Of the last change of the object or the record.
    pub revision: u64,
    pub spec: Settings,
    pub recorded: Settings,
    /// The cluster is a recovery drill. Its lineage says so, which the caller of [`Self::of`] reads.
    #[serde(default)]
    pub is_drill: bool,
}

impl Stored {
    /// The copy in a server's data directory. It serves where the store is not open yet, or is behind, as after a join.
    pub const FILE: &str = "cluster-settings.json";

    pub fn key() -> Key {
        Key::new(RESOURCE, "", NAME)
    }

    pub fn record_key() -> Key {
        Key::new(Hidden::ClusterSettings.name(), "", "recorded")
    }

    /// None until the leader has created them.
    pub fn of(view: &View) -> Option<Self> {
        let (object, record) = (view.get(&Self::key())?, view.get(&Self::record_key())?);
        Some(Self {
            cluster: view.cluster,
            ..Self::of_objects(object, record)
        })
    }

    /// Without the cluster's id.
    pub fn of_objects(object: &Object, record: &Object) -> Self {
        let spec = |object: &Object| Settings::read(&object.to_value()["spec"]).0;
        Self {
            cluster: Uuid::nil(),
            revision: object.revision().max(record.revision()),
            spec: spec(object),
            recorded: spec(record),
            is_drill: false,
        }
    }

    /// The contents of [`Self::FILE`].
    pub fn to_file(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).expect("settings have only string keys")
    }

    /// Whether this store has yet to reach these settings.
    pub fn is_ahead_of(&self, view: &View) -> bool {
        view.revision < self.revision && (view.level == 0 || view.cluster == self.cluster)
    }

    /// What a server takes from it. A drill leaves out what it would share with the cluster in use.
    pub fn inherited(&self) -> Settings {
        let is_shared = |it: &Setting| {
            matches!(it.section, Section::Archive | Section::Audit) || *it == table::VIRTUAL_IP
        };
        self.spec.only(|it| !self.is_drill || !is_shared(it))
    }

    pub fn is_edited(&self, setting: &Setting) -> bool {
        self.spec.get(setting) != self.recorded.get(setting)
    }

    /// Whether a flag or an edit has ever given it a value that is still known.
    pub fn has_decided(&self, setting: &Setting) -> bool {
        self.spec.has(setting) || self.recorded.has(setting)
    }

    /// With the values that all voters give, except where that would change an edited field.
    #[must_use]
    pub fn with_recorded(&self, agreed: &Settings) -> Self {
        let mut next = self.clone();
        for (setting, value) in agreed.iter().filter(|(it, value)| it.may_record(value)) {
            let merged = next.spec.overridden_by(&agreed.only(|it| it == setting));
            let changes = |it: &&Setting| merged.get(it) != next.spec.get(it);
            let changed = Vec::from_iter(table::all().filter(changes));
            if changed.iter().any(|it| next.is_edited(it)) {
                continue;
            }

            for other in changed {
                next.recorded.set(other, None);
            }
            next.recorded.set(setting, Some(value.clone()));
            next.spec = merged;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn flags_are_recorded_but_never_over_an_edit() {
        let grace = |value: &str| json!({"nodeGrace": value});
        let mode = |mode: &str| json!({"authorizationMode": [mode]});
        let (config, none) = (json!({"authorizationConfig": {"kind": "A"}}), json!({}));
        // The spec, the record and the voters' flags; then the spec and the record.
        #[rustfmt::skip]
        let rows: [[&Value; 5]; 9] = [
            [&none, &none, &grace("8s"), &grace("8s"), &grace("8s")],
            [&grace("8s"), &grace("8s"), &grace("9s"), &grace("9s"), &grace("9s")],
            [&grace("8s"), &grace("8s"), &none, &grace("8s"), &grace("8s")],
            [&grace("7s"), &grace("8s"), &grace("9s"), &grace("7s"), &grace("8s")],
            [&none, &grace("8s"), &grace("9s"), &none, &grace("8s")],
            // The edit and the flags agree.
            [&grace("9s"), &grace("8s"), &grace("9s"), &grace("9s"), &grace("9s")],
            [&none, &none, &mode("AlwaysAllow"), &none, &none],
            [&config, &config, &mode("RBAC"), &mode("RBAC"), &mode("RBAC")],
            [&config, &none, &mode("RBAC"), &config, &none],
        ];
        for row in rows {
            let [spec, recorded, agreed, new_spec, new_record] = row.map(|it| Settings::read(it).0);
            let stored = Stored {
                spec,
                recorded,
                ..Stored::default()
            };
            let next = stored.with_recorded(&agreed);
            assert_eq!(
                (next.spec, next.recorded),
                (new_spec, new_record),
                "{row:?}"
            );
        }
    }
}
