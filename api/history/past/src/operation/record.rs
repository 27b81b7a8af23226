//! Helm's records: the Secrets or ConfigMaps `sh.helm.release.v1.NAME.vN`, one for each version of a release.

use std::collections::BTreeMap;

use eventstore::{Key, Object};
use protocol::shell_quote;
use types::json::text;

/// The resources in which Helm keeps records.
pub const RECORD_STORAGE: [&str; 2] = ["secrets", "configmaps"];
pub(super) const PREFIX: &str = "sh.helm.release.v1.";

/// What the name of a record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HelmRecord<'a> {
    pub namespace: &'a str,
    pub release: &'a str,
    pub version: u64,
}

impl<'a> HelmRecord<'a> {
    /// None if the key is not that of a record.
    pub fn of(key: &'a Key) -> Option<Self> {
        if !RECORD_STORAGE.contains(&&*key.resource) {
            return None;
        }
        Self::named(&key.namespace, &key.name)
    }

    /// The same for an object that is known to be a Secret or a ConfigMap.
    pub fn named(namespace: &'a str, name: &'a str) -> Option<Self> {
        let (release, version) = name.strip_prefix(PREFIX)?.rsplit_once(".v")?;
        Some(Self {
            namespace,
            release,
            version: version.parse::<u32>().ok()?.into(),
        })
    }

    pub fn is_of(&self, namespace: &str, release: &str) -> bool {
        self.namespace == namespace && self.release == release
    }

    /// `resource` is one of [`RECORD_STORAGE`].
    pub fn key(&self, resource: &str) -> Key {
        let name = format!("{PREFIX}{}.v{}", self.release, self.version);
        Key::new(resource, self.namespace, name)
    }
}

/// Such as `deployed` or `pending-upgrade`. It is a label, and so is never encrypted.
pub(super) fn status(record: &Object) -> String {
    text(&record.to_value()["metadata"]["labels"]["status"]).to_owned()
}

/// The command by which Helm takes back the operation that wrote the newest record of the release among `objects`. Without a record,
/// Helm chooses the version.
pub fn helm_command<'a>(
    namespace: &str,
    release: &str,
    objects: impl IntoIterator<Item = &'a Object>,
) -> String {
    let mut statuses = BTreeMap::new();
    for object in objects {
        if let Some(record) = HelmRecord::of(&object.key).filter(|it| it.is_of(namespace, release))
        {
            statuses.insert(record.version, status(object));
        }
    }

    let newest = statuses.pop_last();
    let has_worked = |status: &str| matches!(status, "deployed" | "superseded");
    let earlier = statuses.iter().rfind(|(_, status)| has_worked(status));
    let name = shell_quote(release);
    let command = match (newest, earlier) {
        (Some((version, status)), _) if status.starts_with("uninstall") => {
            format!("rollback {name} {version}")
        }
        (Some((1, _)), _) => format!("uninstall {name}"),
        (_, Some((version, _))) => format!("rollback {name} {version}"),
        (_, None) => format!("rollback {name}"),
    };
    format!("helm {command} -n {}", shell_quote(namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_records() {
        for (resource, name, expected) in [
            ("secrets", "sh.helm.release.v1.app.v12", Some(("app", 12))),
            (
                "configmaps",
                "sh.helm.release.v1.a.v2.v3",
                Some(("a.v2", 3)),
            ),
            ("secrets", "sh.helm.release.v1.app.vx", None),
            ("secrets", "sh.helm.release.v1.app", None),
            ("secrets", "app.v1", None),
            ("services", "sh.helm.release.v1.app.v1", None),
        ] {
            let key = Key::new(resource, "shop", name);
            let record = HelmRecord::of(&key);
            assert_eq!(record.map(|it| (it.release, it.version)), expected);
            assert!(record.is_none_or(|it| it.key(resource) == key));
        }
    }
}
