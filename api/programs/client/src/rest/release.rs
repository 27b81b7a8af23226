//! Refuses the servers of unsupported releases. Their answers lack fields, which would be read as empty and so give a wrong result.

use super::{Client, RequestError};

/// The oldest release whose answers the commands understand, as its major and minor number.
const OLDEST: (u64, u64) = (0, 6);

#[derive(Debug, thiserror::Error)]
#[error(
    "{server} runs {release}, and this program needs a server of {}.{} or later. Use the program of the server's release, or upgrade \
     the cluster as docs/operate/upgrade.md describes",
    OLDEST.0,
    OLDEST.1
)]
pub(super) struct UnsupportedRelease {
    server: String,
    release: String,
}

/// `version` is None for a server that reports none. A version that cannot be read is accepted.
pub(super) fn check(server: &str, version: Option<&str>) -> Result<(), UnsupportedRelease> {
    let release = match version {
        Some(version) if numbers(version).is_none_or(|it| it >= OLDEST) => return Ok(()),
        Some(version) => format!("Reckon {version}"),
        None => "Reckon 0.2 or earlier".to_owned(),
    };
    Err(UnsupportedRelease {
        server: server.to_owned(),
        release,
    })
}

fn numbers(version: &str) -> Option<(u64, u64)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

impl Client {
    /// Fails if no server is in reach, or the first that answers names an unsupported release. Any other trouble is left for the
    /// command's own request to report.
    pub async fn require_supported_release(&self) -> anyhow::Result<()> {
        let answer = match self.get("/version").await {
            Ok(answer) => answer,
            Err(error @ RequestError::Unreachable { .. }) => return Err(error.into()),
            Err(_) => return Ok(()),
        };

        let git_version = types::json::text(&answer["gitVersion"]);
        if let Some((_, version)) = git_version.split_once("+reckon.") {
            check("the server", Some(version))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_that_are_known_to_be_too_old_are_refused() {
        let own = types::build::current().version;
        for version in [own, "0.6.0", "0.6.0-rc.1", "0.10.2", "1.0.0", "nightly"] {
            assert!(check("a", Some(version)).is_ok(), "{version}");
        }

        for (version, release) in [(Some("0.5.9"), "0.5.9"), (None, "0.2 or earlier")] {
            let error = check("a", version).unwrap_err().to_string();
            let start = format!("a runs Reckon {release}, and this program needs a server of 0.6");
            assert!(error.starts_with(&start), "{error}");
        }
    }
}
