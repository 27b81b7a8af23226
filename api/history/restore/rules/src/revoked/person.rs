//! Decides whether a person made a change, and not a controller, a program, or a deployment tool in a release or a sync.

use eventstore::Operation;
use gitops::Links;
use past::{Read, Version};

use super::Evidence;
use crate::revocation::Revoker;

/// None if no person can have made it.
pub(super) fn behind(evidence: &Evidence, version: &Version) -> Read<Option<Revoker>> {
    let Some((user, client)) = version.identity() else {
        return Ok(None);
    };
    // An undo takes back a chosen grant, but a restore or a recovery removes all that is newer than its moment.
    let is_undo = matches!(version.event.operation(), Some(Operation::Undo { .. }));
    if evidence.table.is_deployment_tool(version) || (version.is_restore() && !is_undo) {
        return Ok(None);
    }

    let revision = version.record.revision;
    if user.is_empty() {
        let link = Links::new(evidence.reader).of(version)?;
        let is_synced = link.is_some_and(|it| it.is_checked());
        return Ok((!is_synced).then_some(Revoker::Unnamed { revision }));
    }

    // People also sign in as service accounts, and run operators with their own credentials.
    let is_kubectl = client == "kubectl" || version.event.command_id().is_some();
    let is_person = if version.is_by_service_account() {
        is_kubectl && evidence.programs.author(version)?.is_none()
    } else {
        is_kubectl || evidence.programs.author(version)?.is_none()
    };
    Ok(is_person.then_some(Revoker::Person { user, revision }))
}
