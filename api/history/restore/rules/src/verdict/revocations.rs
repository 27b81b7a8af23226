//! The words of a restore and of a recovery about revocations.

use std::collections::BTreeSet;

use eventstore::{Key, Object};
use protocol::shell_quote;
use serde_json::json;
use types::json::items;

use crate::notes::Notes;
use crate::reason::Reason;
use crate::revocation::{Access, Revocation, Revoker, Subject};

/// The objects with a revocation. Only the answer to its question brings one back, and no cure.
pub(super) fn objects(notes: &Notes) -> BTreeSet<&Key> {
    let revoked = notes
        .iter()
        .filter(|it| matches!(it.reason, Reason::Revoked { .. }));
    revoked.map(|note| &note.key).collect()
}

pub fn sentence(revocation: &Revocation) -> String {
    let access = match &revocation.access {
        Access::Token { kind } => format!("this {kind}"),
        Access::Account => "the tokens of this account".to_owned(),
        Access::Binding => "this binding".to_owned(),
        Access::Subject(it) if it.namespace.is_empty() => {
            format!("the role of the {} {}", it.kind, it.name)
        }
        Access::Subject(it) => format!("the role of the {} {}/{}", it.kind, it.namespace, it.name),
    };

    match &revocation.by {
        Revoker::Person { user, revision } => {
            format!("{user} revoked {access} at revision {revision}")
        }
        Revoker::Unnamed { revision } => {
            format!("an unknown user revoked {access} at revision {revision}")
        }
        Revoker::NotInHistory => format!(
            "somebody may have revoked {access}; the history that would tell is pruned, or too long to read"
        ),
    }
}

/// The command that repeats the revocations on a binding that has returned.
pub fn removal(binding: &Object, revocations: &[Revocation]) -> String {
    let key = &binding.key;
    let object = if key.namespace.is_empty() {
        shell_quote(&format!("clusterrolebinding/{}", key.name))
    } else {
        let name = shell_quote(&format!("rolebinding/{}", key.name));
        format!("-n {} {name}", shell_quote(&key.namespace))
    };
    if revocations.iter().any(Revocation::is_whole) {
        return format!("kubectl delete {object}");
    }

    // From the last subject to the first, so that no removal moves another. The tests make a second run fail, and remove nobody else.
    let mut patch = Vec::new();
    let value = binding.to_value();
    for (index, subject) in items(&value["subjects"]).iter().enumerate().rev() {
        if Subject::read(key, subject).is_among(revocations) {
            let path = format!("/subjects/{index}");
            patch.push(json!({"op": "test", "path": path, "value": subject}));
            patch.push(json!({"op": "remove", "path": path}));
        }
    }
    let patch = shell_quote(&json!(patch).to_string());
    format!("kubectl patch {object} --type json -p {patch}")
}
