//! The facts of a request: its credential, the kubectl command that it belongs to (KEP-859), and its field manager.

use eventstore::{Facts, Text};
use http::Method;
use http::request::Parts;
use types::access::User;

use super::query::Query;

/// As Kubernetes limits a field manager. A longer text is not recorded.
const MAX_BYTES: usize = 128;

/// `sender` is the authenticated user, before any impersonation.
pub(crate) fn of(request: &Parts, query: &Query, sender: Option<&User>) -> Facts {
    let credential = sender.and_then(User::credential_id);
    let credential = credential.filter(|id| id.len() <= Facts::MAX_CREDENTIAL_BYTES);
    let mut facts = Facts {
        credential: credential.map(Text::from),
        ..Facts::default()
    };
    if request.method == Method::GET {
        return facts;
    }

    let header = |name: &str| request.headers.get(name)?.to_str().ok();
    let short = |text: &str| {
        (1..=MAX_BYTES)
            .contains(&text.len())
            .then(|| Text::from(text))
    };
    facts.session = header("kubectl-session").and_then(|id| id.parse().ok());
    facts.command = header("kubectl-command").and_then(short);
    facts.manager = short(query.text("fieldManager"));
    facts
}
