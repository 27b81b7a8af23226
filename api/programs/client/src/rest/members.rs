//! Discovers every member of a cluster: queries the kubeconfig's servers for their status, then any further members that they list.

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use protocol::{MemberList, Peer, Received, Status};

use super::{Client, RequestError, Server, release};

/// A server that hangs is reported sooner than a write would give up on it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A server looks for a leader for 10 s before it says that there is none.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Member {
    /// Named as the cluster names it, where that is known.
    pub server: Server,
    pub status: Result<Received<Status>, RequestError>,
    pub in_kubeconfig: bool,
}

/// Each server once, the kubeconfig's first. Fails if one of them runs an unsupported release.
pub async fn discover(client: &Client) -> Result<Vec<Member>> {
    let listed = client.servers().iter().cloned();
    let mut found: Vec<Member> = Vec::new();
    for member in join_all(listed.map(|server| ask(server, true))).await {
        // Two URLs may lead to one server, as a load balancer's does.
        let is_same =
            |other: &Member| other.status.is_ok() && other.server.name == member.server.name;
        if member.status.is_err() || !found.iter().any(is_same) {
            found.push(member);
        }
    }
    let statuses = found
        .iter()
        .filter_map(|member| member.status.as_ref().ok());
    let newest = statuses.max_by_key(|status| (status.term, status.applied));
    let named = newest.map(|status| status.members.clone());
    let mut missing = Vec::new();
    for Peer { name, address, .. } in named.unwrap_or_default() {
        if found.iter().any(|known| known.server.name == name) {
            continue;
        }
        let url = format!("https://{address}");
        let is_at_url = |known: &&mut Member| known.status.is_err() && known.server.url() == url;
        match found.iter_mut().find(is_at_url) {
            Some(known) => known.server.name = name,
            None => missing.push(ask(client.member(&name, &address)?, false)),
        }
    }
    found.extend(join_all(missing).await);

    let statuses = found.iter().filter_map(|it| it.status.as_ref().ok());
    for status in statuses.filter(|it| !it.name.is_empty()) {
        release::check(&status.name, status.build.version.as_deref())?;
    }
    Ok(found)
}

/// The leader's list, which a server gives only if a majority confirms it. The kubeconfig's servers are asked at once, because one may hang.
pub async fn list(client: &Client) -> Result<MemberList, RequestError> {
    let mut calls = FuturesUnordered::new();
    for server in client.servers() {
        let call = server.read::<MemberList>("/reckon/v1/members");
        calls.push(server.within(LIST_TIMEOUT, call));
    }

    let mut earlier_error = None;
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(list) => return Ok(list),
            Err(error) => earlier_error = Some(error.or_earlier(earlier_error)),
        }
    }
    Err(earlier_error.expect("a client has at least one server"))
}

async fn ask(mut server: Server, in_kubeconfig: bool) -> Member {
    let call = server.read::<Received<Status>>("/reckon/v1/status");
    let status = server.within(RESPONSE_TIMEOUT, call).await;
    if let Ok(status) = &status
        && !status.name.is_empty()
    {
        server.name.clone_from(&status.name);
    }
    Member {
        server,
        status,
        in_kubeconfig,
    }
}
