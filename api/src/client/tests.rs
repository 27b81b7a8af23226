//! Which servers a client uses, and when it fails over.

use std::future::ready;

use base64::{Engine, engine::general_purpose::STANDARD};

use super::*;
use crate::kubeconfig::{Context, NamedCluster, NamedContext, NamedUser};

/// Of three servers, `1` to `3`, and of a kubeconfig with one context more, whose cluster is not there.
fn client() -> Client {
    let names = ["1", "2", "3"].map(str::to_string);
    let cluster = |name: &String| NamedCluster {
        name: name.clone(),
        cluster: Cluster {
            server: format!("https://server-{name}:6443"),
            certificate_authority_data: Some(STANDARD.encode("the same")),
            ..Cluster::default()
        },
    };
    let context = |name: &String| NamedContext {
        name: name.clone(),
        context: Context {
            cluster: name.clone(),
            user: "admin".to_string(),
            namespace: None,
        },
    };
    let user = NamedUser {
        name: "admin".to_string(),
        user: User::default(),
    };
    let mut contexts: Vec<NamedContext> = names.iter().map(context).collect();
    contexts.push(context(&"gone".to_string()));
    let clusters = names.iter().map(cluster).collect();
    Client::new(&Kubeconfig::new(clusters, vec![user], contexts), None).unwrap()
}

/// By whichever context it is chosen.
#[test]
fn a_server_has_its_own_name() {
    for (chosen, expected) in [
        (ALIAS, ["server-1", "server-2"]),
        ("server-1", ["server-1", "server-2"]),
        ("server-2", ["server-2", "server-1"]),
    ] {
        let servers = [(ALIAS, 1), ("server-1", 1), ("server-2", 2)];
        let cluster = |(name, place): (&str, u16)| NamedCluster {
            name: name.to_string(),
            cluster: Cluster {
                server: format!("https://127.0.0.1:{place}"),
                certificate_authority_data: Some(STANDARD.encode("the same")),
                ..Cluster::default()
            },
        };
        let context = |(name, _): (&str, u16)| NamedContext {
            name: name.to_string(),
            context: Context {
                cluster: name.to_string(),
                user: "admin".to_string(),
                namespace: None,
            },
        };
        let user = NamedUser {
            name: "admin".to_string(),
            user: User::default(),
        };
        let config = Kubeconfig::new(
            servers.map(cluster).into(),
            vec![user],
            servers.map(context).into(),
        );
        let client = Client::new(&config, Some(chosen)).unwrap();
        let names: Vec<&str> = client
            .servers()
            .iter()
            .map(|server| &*server.name)
            .collect();
        assert_eq!(names, expected, "{chosen}");
    }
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
