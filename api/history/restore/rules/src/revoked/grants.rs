//! The access that one version of an object gives. A change that ends none of it, such as a new label or subject, revokes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use admission::write::{SEALED, SECRETS};
use eventstore::Object;
use types::json::{items, text};
use uuid::Uuid;

use super::{ACCOUNTS, CLUSTER_ROLE_BINDINGS, OpenSecret, ROLE_BINDINGS};
use crate::credentials::{self, ACCOUNT_TOKEN};
use crate::revocation::{Access, Subject};

/// A server refuses the token of a Secret that has this label.
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";

/// It is not `Debug`, because it may hold a token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grant {
    Token {
        kind: &'static str,
        value: String,
    },
    /// A token names its account's uid.
    Account(Uuid),
    Binding {
        role: String,
    },
    Subject {
        role: String,
        subject: Subject,
    },
}

impl Grant {
    pub fn into_access(self) -> Access {
        match self {
            Self::Token { kind, .. } => Access::Token { kind },
            Self::Account(_) => Access::Account,
            Self::Binding { .. } => Access::Binding,
            Self::Subject { subject, .. } => Access::Subject(subject),
        }
    }
}

/// An object has none once its deletion has begun.
pub(super) fn of(object: Option<&Arc<Object>>, open: OpenSecret) -> BTreeSet<Grant> {
    let Some(object) = object.filter(|it| !it.is_terminating()) else {
        return BTreeSet::new();
    };
    match &*object.key.resource {
        SECRETS => BTreeSet::from_iter(token(object, open)),
        ACCOUNTS => BTreeSet::from([Grant::Account(object.uid())]),
        ROLE_BINDINGS | CLUSTER_ROLE_BINDINGS => of_binding(object),
        _ => BTreeSet::new(),
    }
}

fn token(secret: &Arc<Object>, open: OpenSecret) -> Option<Grant> {
    let stored = secret.to_value();
    let kind = credentials::describe(&secret.key, &stored)?;
    if kind == ACCOUNT_TOKEN && !text(&stored["metadata"]["labels"][INVALID_SINCE]).is_empty() {
        return None;
    }

    let value = match open(secret) {
        Some(plain) if kind == ACCOUNT_TOKEN => plain["data"]["token"].to_string(),
        // Its other keys say until when it is valid, and for what.
        Some(plain) => plain["data"].to_string(),
        None => stored[SEALED].to_string(),
    };
    Some(Grant::Token { kind, value })
}

fn of_binding(binding: &Object) -> BTreeSet<Grant> {
    let value = binding.to_value();
    let reference = &value["roleRef"];
    let role = format!("{}/{}", text(&reference["kind"]), text(&reference["name"]));

    let subjects = items(&value["subjects"]).iter();
    let mut grants = BTreeSet::from_iter(subjects.map(|it| Grant::Subject {
        role: role.clone(),
        subject: Subject::read(&binding.key, it),
    }));
    grants.insert(Grant::Binding { role });
    grants
}
