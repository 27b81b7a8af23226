//! Names the Helm operation of a listed change, with the id that undoes it.

use past::Version;
use past::operation::{Helm, HelmRecord, Rights};
use protocol::HelmOperation;

use crate::viewer::Viewer;

/// A caller who could undo single changes and not Helm's record gets no id, so that the changes are shown with their revisions.
pub(super) fn describe(helm: &Helm, write: &Version, viewer: &Viewer) -> HelmOperation {
    let is_refused = !viewer.is_mirror()
        && viewer.may_undo_in(&helm.namespace)
        && !viewer.may_undo(&helm.start.record);
    HelmOperation {
        namespace: helm.namespace.clone(),
        release: helm.release.clone(),
        version: helm.version,
        action: helm.action.to_string(),
        id: (!is_refused).then(|| helm.id().to_string()),
        record: HelmRecord::of(&write.record.key).is_some(),
    }
}
