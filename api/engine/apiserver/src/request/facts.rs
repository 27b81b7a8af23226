//! What a client says about its write: the kubectl command that it belongs to (KEP-859), and its field manager.

use eventstore::{Facts, Text};
use http::{Method, Request};

use super::query::Query;

/// As Kubernetes limits a field manager. A longer text is not recorded.
const MAX_BYTES: usize = 128;

pub(crate) fn of<B>(request: &Request<B>) -> Facts {
    if request.method() == Method::GET {
        return Facts::default();
    }
    let header = |name: &str| request.headers().get(name)?.to_str().ok();
    let short = |text: &str| {
        (1..=MAX_BYTES)
            .contains(&text.len())
            .then(|| Text::from(text))
    };
    Facts {
        session: header("kubectl-session").and_then(|id| id.parse().ok()),
        command: header("kubectl-command").and_then(short),
        manager: request
            .uri()
            .query()
            .and_then(|query| short(Query::parse(query).text("fieldManager"))),
        ..Facts::default()
    }
}
