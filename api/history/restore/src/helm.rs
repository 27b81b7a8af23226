//! On a mirror, Helm takes its own operations back: its records and the objects cannot be changed in one step.

use apiserver::registry::mirror::Origin;
use eventstore::{Key, View};
use protocol::shell_quote;
use restore_rules::notes::Note;
use restore_rules::reason::{Reason, Warning};
use serde_json::Value;
use types::error::StatusError;
use types::json::text;

use audit::viewer::Viewer;

/// Fails with the command to run, unless Helm has deleted the release's records.
pub(super) fn refer_to_helm(
    view: &View,
    viewer: &Viewer,
    namespace: &str,
    release: &str,
) -> Result<(), StatusError> {
    let prefix = format!("sh.helm.release.v1.{release}.v");
    let records = ["secrets", "configmaps"]
        .into_iter()
        .flat_map(|it| view.list(it, Some(namespace)))
        .filter_map(|it| {
            let version: u64 = it.key.name.strip_prefix(&prefix)?.parse().ok()?;
            viewer.sees(&it.key).then(|| {
                (
                    version,
                    text(&it.to_value()["metadata"]["labels"]["status"]).to_owned(),
                )
            })
        });
    let mut records = std::collections::BTreeMap::from_iter(records);
    let (name, secrets) = (shell_quote(release), Key::new("secrets", namespace, ""));
    let command = match records.pop_last() {
        None if viewer.sees(&secrets)
            && !Origin::of(view).is_some_and(|it| it.scope.lacks(&secrets)) =>
        {
            return Ok(());
        }
        Some((version, status)) if status.starts_with("uninstall") => {
            format!("rollback {name} {version}")
        }
        Some((1, _)) => format!("uninstall {name}"),
        _ => match records
            .iter()
            .rfind(|(_, status)| matches!(status.as_str(), "deployed" | "superseded"))
        {
            Some((version, _)) => format!("rollback {name} {version}"),
            None => format!("rollback {name}"),
        },
    };
    Err(StatusError::bad_request(format!(
        "nothing was changed, because only Helm can keep a release whole in a mirror's source. Run there: helm {command} -n {}",
        shell_quote(namespace)
    )))
}

pub(super) fn warning(key: &Key, object: &Value) -> Option<Note> {
    let annotation = |name: &str| {
        let value = &object["metadata"]["annotations"][format!("meta.helm.sh/release-{name}")];
        value.as_str().map(str::to_owned)
    };
    let warning = Warning::ManagedByHelm {
        release: annotation("name")?,
        namespace: annotation("namespace")?,
    };
    Some(Note::new(key, Reason::Warning(warning)))
}
