//! On a mirror, Helm takes its own operations back: its records and the objects cannot be changed in one step.

use apiserver::registry::mirror::Origin;
use audit::viewer::Viewer;
use eventstore::{Key, View};
use past::operation::{Helm, HelmRecord, RECORD_STORAGE, helm_command};
use past::{Read, Reader};
use protocol::UndoSelection;
use restore_rules::notes::Note;
use restore_rules::reason::{Reason, Warning};
use serde_json::Value;
use types::error::StatusError;

/// Fails with the command to run if the selection is a Helm operation, unless Helm has deleted the release's records.
pub(super) fn refer_to_helm(
    reader: &Reader,
    viewer: &Viewer,
    namespace: &str,
    selection: &UndoSelection,
) -> Read<()> {
    let command = match (&selection.release, selection.id) {
        (Some(release), _) => of_release(&reader.view(), viewer, namespace, release),
        (None, Some(id)) => Helm::with_id(reader, id)?
            .filter(|it| viewer.sees_change(&it.start.record) || it.namespace == namespace)
            .and_then(|it| it.command_in_source(reader, viewer)),
        (None, None) => None,
    };

    command.map_or(Ok(()), |command| {
        Err(StatusError::bad_request(format!(
            "nothing was changed, because only Helm can keep a release whole in a mirror's source. Run there: {command}"
        )))
    })
}

fn of_release(view: &View, viewer: &Viewer, namespace: &str, release: &str) -> Option<String> {
    let is_record =
        |key: &Key| HelmRecord::of(key).is_some_and(|it| it.release == release) && viewer.sees(key);
    let stored = RECORD_STORAGE.iter();
    let stored = stored.flat_map(|it| view.list(it, Some(namespace)));
    let records = Vec::from_iter(stored.filter(|it| is_record(&it.key)).map(|it| &**it));

    let secrets = Key::new("secrets", namespace, "");
    let sees_all =
        viewer.sees(&secrets) && !Origin::of(view).is_some_and(|it| it.scope.lacks(&secrets));
    if records.is_empty() && sees_all {
        return None;
    }
    Some(helm_command(namespace, release, records))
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
