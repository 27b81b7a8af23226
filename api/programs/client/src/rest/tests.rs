//! Which servers a client uses, and when it fails over.

mod fake_server;
mod frozen;

use std::future::ready;
use types::error::StatusError;

use super::*;
use crate::kubeconfig::{NamedUser, User, for_user};

/// Has a context for each name, and `reckon` for the first.
fn config(names: &[&str]) -> Kubeconfig {
    let authority = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
    let user = NamedUser {
        name: "admin".to_owned(),
        user: User::default(),
    };
    let server = |name: &&str| (name.to_string(), format!("https://host-{name}:6443"));
    let servers = Vec::from_iter(names.iter().map(server));
    for_user(user, &authority.cert.pem(), &servers)
}

/// Of three servers, `1` to `3`, and of a kubeconfig with one context more, whose cluster is missing.
fn client() -> Client {
    let mut config = config(&["1", "2", "3", "gone"]);
    config.clusters.pop();
    Client::new(&config, None).unwrap()
}

fn names(config: &Kubeconfig, context: &str) -> Vec<String> {
    let servers = Client::new(config, Some(context)).unwrap().servers;
    servers.into_iter().map(|server| server.name).collect()
}

/// By whichever context it is chosen.
#[test]
fn a_server_has_its_own_name() {
    let config = config(&["server-1", "server-2"]);
    for (chosen, expected) in [
        (ALIAS, ["server-1", "server-2"]),
        ("server-1", ["server-1", "server-2"]),
        ("server-2", ["server-2", "server-1"]),
    ] {
        assert_eq!(names(&config, chosen), expected, "{chosen}");
    }
}

#[test]
fn there_is_no_failover_between_unverified_servers() {
    let mut config = config(&["staging", "production"]);
    for entry in &mut config.clusters {
        let cluster = entry.cluster.as_mut().unwrap();
        cluster.certificate_authority_data = None;
        cluster.insecure_skip_tls_verify = Some(true);
    }
    assert_eq!(names(&config, "staging"), ["staging"]);
}

/// What each server says: 0, that it cannot be reached; 1, that it was and did not answer; else the code that it answers with.
fn answer(server: &Server, says: [u16; 3]) -> Result<String, RequestError> {
    let index: usize = server.name.parse().unwrap();
    match says[index - 1] {
        code @ (0 | 1) => Err(server.unreachable(code == 1, "")),
        200 => Ok(server.name.clone()),
        code => Err(RequestError::Rejected {
            code: StatusCode::from_u16(code).unwrap(),
            reason: String::new(),
            cause: None,
            message: server.name.clone(),
        }),
    }
}

#[tokio::test]
async fn failover_depends_on_the_error_and_the_request_kind() {
    let client = client();
    for (kind, says, expected) in [
        (RequestKind::Idempotent, [200, 200, 200], "1"),
        (RequestKind::Idempotent, [0, 1, 200], "3"),
        (RequestKind::Idempotent, [404, 200, 200], "404 by 1"),
        // The first has no leader, and the others have one.
        (RequestKind::Idempotent, [503, 200, 200], "2"),
        (RequestKind::Idempotent, [504, 503, 200], "3"),
        // Two are gone: whoever is left says why it does not serve.
        (RequestKind::Idempotent, [503, 0, 0], "503 by 1"),
        (RequestKind::Idempotent, [0, 503, 0], "503 by 2"),
        (RequestKind::Idempotent, [0, 0, 0], "3 is not reached"),
        (RequestKind::NonIdempotent, [0, 200, 200], "2"),
        (
            RequestKind::NonIdempotent,
            [1, 200, 200],
            "1 is not reached",
        ),
        (RequestKind::NonIdempotent, [503, 200, 200], "503 by 1"),
    ] {
        let heard = client.with_failover(kind, |server| ready(answer(server, says)).boxed());
        let heard = match heard.await {
            Ok(name) => name,
            Err(RequestError::Rejected { code, message, .. }) => {
                format!("{} by {message}", code.as_u16())
            }
            Err(RequestError::Unreachable { server, .. }) => format!("{server} is not reached"),
            Err(other) => other.to_string(),
        };
        assert_eq!(heard, expected, "{says:?}");
    }
}

#[test]
fn a_future_revision_is_known_by_its_cause() {
    let future = StatusError::too_large_resource_version(9, 7);
    let same_words = StatusError::timeout(&future.message, 1);
    assert!(RequestError::from_stream(&future.to_value()).is_future_revision());
    assert!(!RequestError::from_stream(&same_words.to_value()).is_future_revision());
}
