//! Asks one member for its readiness and its status, at its own address. A load balancer could pass the two requests to different servers.

use std::time::Duration;

use anyhow::Result;
use protocol::{Member, Status};

use super::{Client, RequestError, release};

/// For each request. `/readyz` itself waits 2 s for a leader.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Probe {
    /// Why `/readyz` fails. A server that passes it has applied every acknowledged write.
    pub not_ready: Option<String>,
    pub status: Status,
}

/// Fails if the member does not answer, refuses its status, or runs an unsupported release.
pub async fn probe(client: &Client, member: &Member) -> Result<Probe> {
    let server = client.member(&member.name, &member.address)?;
    let not_ready = match server.within(TIMEOUT, server.bytes("/readyz")).await {
        Ok(_) => None,
        Err(RequestError::Rejected { message, .. } | RequestError::Diverged { message }) => {
            Some(failed_checks(&message))
        }
        Err(error) => return Err(error.into()),
    };

    let status = server.read::<Status>("/reckon/v1/status");
    let status = server.within(TIMEOUT, status).await?;
    release::check(&member.name, status.build.version.as_deref())?;
    Ok(Probe { not_ready, status })
}

/// Leaves out the checks that have passed.
fn failed_checks(page: &str) -> String {
    let failed = Vec::from_iter(page.lines().filter_map(|it| it.strip_prefix("[-]")));
    if failed.is_empty() {
        return page.to_owned();
    }
    failed.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_failed_checks_are_shown() {
        let page = "[+]ping ok\n[-]leader failed: none\n[-]secrets-key failed: missing\nreadyz check failed";
        assert_eq!(
            failed_checks(page),
            "leader failed: none; secrets-key failed: missing"
        );
        assert_eq!(failed_checks("too many requests"), "too many requests");
    }
}
