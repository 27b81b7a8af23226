//! The uid and the resource version that a write names must be those of the stored object.

use super::pending::{Pending, Step};
use eventstore::Object;
use kinds::kind::Checked;
use types::deletion::DeleteOptions;
use types::error::{FieldError, StatusError};
use types::json::text;

pub(super) fn check(write: &Pending, is_patch: bool) -> Checked<()> {
    match (&write.step, &write.stored) {
        (Step::Delete(options), Some(stored)) => check_delete(write, &stored.object, options),
        (_, Some(stored)) => check_update(write, &stored.object, is_patch),
        (_, None) => Ok(()),
    }
}

fn check_update(write: &Pending, current: &Object, is_patch: bool) -> Checked<()> {
    let (kind, key, metadata) = (&write.kind, &write.key, &write.object["metadata"]);
    let version = text(&metadata["resourceVersion"]);
    if !matches!(version, "" | "0") && !write.is_optional {
        let revision: u64 = version.parse().map_err(|_| {
            let why = format!("strconv.ParseUint: parsing {version:?}: invalid syntax");
            let error = FieldError::invalid("metadata.resourceVersion", version, why);
            StatusError::invalid(&kind.group, &kind.kind, &key.name, &[error])
        })?;
        if revision != current.revision() {
            return Err(StatusError::modified(&kind.group, &kind.plural, &key.name));
        }
    }
    let uid = text(&metadata["uid"]);
    if is_patch || uid.is_empty() || uid == current.uid().to_string() {
        return Ok(());
    }
    let place = if kind.namespaced {
        format!("{}/{}", key.namespace, key.name)
    } else {
        key.name.to_string()
    };
    let why = format!(
        "StorageError: invalid object, Code: 4, Key: /{}/{place}, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
        kind.plural,
        current.uid()
    );
    Err(StatusError::conflict(
        &kind.group,
        &kind.plural,
        &key.name,
        &why,
    ))
}

fn check_delete(write: &Pending, current: &Object, options: &DeleteOptions) -> Checked<()> {
    if let Some(uid) = &options.uid
        && *uid != current.uid().to_string()
    {
        let why = format!(
            "the UID in the precondition ({uid}) does not match the UID in record ({}). The object might have been deleted and then recreated",
            current.uid()
        );
        return Err(conflict(write, &why));
    }
    if let Some(version) = &options.resource_version
        && *version != current.revision().to_string()
    {
        let why = format!(
            "the ResourceVersion in the precondition ({version}) does not match the ResourceVersion in record ({}). The object might have been modified",
            current.revision()
        );
        return Err(conflict(write, &why));
    }
    Ok(())
}

/// For a deletion, Kubernetes names the kind and not the resource.
fn conflict(write: &Pending, why: &str) -> StatusError {
    StatusError::conflict(&write.kind.group, &write.kind.kind, &write.key.name, why)
}
