//! Opens a session for each kept Node, so that an agent that does not return is found lost after the usual grace period.
//!
//! A Node without a session is judged by its status alone, and would stay ready for ever.

use super::writer::Writer;
use archive::ArchiveError;
use eventstore::{Command, Intent, Object, View};
use types::json::text;

/// Part of the `kubeletVersion` that Reckon's agents report.
const AGENT_VERSION: &str = "-reckon-";

/// `before` is the end of the backup.
pub(super) fn reopen(writer: &mut Writer, before: &View) -> Result<(), ArchiveError> {
    let view = writer.store.view();
    for object in view.list("nodes", None) {
        let node = object.key.name.clone();
        let server = match before.session(&node) {
            Some(session) => session.server.clone(),
            // A backup's base has no sessions.
            None if has_agent(object) => "unknown".into(),
            None => continue,
        };
        writer.take(Intent::Session, Command::OpenSession { node, server })?;
    }
    Ok(())
}

fn has_agent(node: &Object) -> bool {
    text(&node.to_value()["status"]["nodeInfo"]["kubeletVersion"]).contains(AGENT_VERSION)
}
