//! The words for what differs from a confirmed dry run.

use crate::reason::Unconfirmed;
use crate::step::Action;

pub(super) fn unconfirmed(why: &Unconfirmed) -> String {
    match why {
        Unconfirmed::Edited {
            editors,
            revision,
            is_creation,
        } => {
            let verb = if *is_creation { "created" } else { "changed" };
            let users = editors.join(", ");
            format!("{users} {verb} it after the dry run, at revision {revision}")
        }
        Unconfirmed::NotShown(action) => {
            let verb = match action {
                Action::Create => "recreated",
                Action::Update => "reverted",
                Action::Delete => "deleted",
            };
            format!("the dry run did not show that it would be {verb}")
        }
        Unconfirmed::HistoryUnread => {
            "its changes since the dry run are pruned, or too many to read".to_owned()
        }
    }
}
