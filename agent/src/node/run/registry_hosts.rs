//! Reports a `hosts.toml` that containerd cannot parse. containerd ignores such a file, and so pulls past its mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use serde::Deserialize;

use crate::pods::worker::NodeContext;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The fields whose types containerd insists on. The top level has the same ones as a host.
#[derive(Deserialize)]
#[expect(dead_code, reason = "only the types are checked")]
struct Host {
    server: Option<String>,
    capabilities: Option<Vec<String>>,
    skip_verify: Option<bool>,
    override_path: Option<bool>,
    host: Option<BTreeMap<String, Host>>,
}

pub(super) async fn run(context: Arc<NodeContext>, dir: PathBuf) {
    let mut reported = BTreeSet::new();
    loop {
        let dir = dir.clone();
        let found = tokio::task::spawn_blocking(move || faults(&dir))
            .await
            .unwrap_or_default();
        for fault in found.difference(&reported) {
            tracing::warn!(
                fault,
                "failed to parse a registry's configuration; pulls ignore it"
            );
            context.node_event(
                "Warning",
                "InvalidRegistryConfig",
                format!("Pulls ignore {fault}"),
            );
        }
        reported = found;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// No message quotes its file, which may hold credentials.
fn faults(dir: &Path) -> BTreeSet<String> {
    let registries = fs::read_dir(dir).into_iter().flatten().flatten();
    let faults = registries.filter_map(|registry| {
        let file = registry.path().join("hosts.toml");
        let why = match fs::read_to_string(&file) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                return None;
            }
            Err(error) => error.to_string(),
            Ok(text) => {
                let at = toml::from_str::<Host>(&text)
                    .err()?
                    .span()
                    .map_or(0, |span| span.start);
                let line = text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
                format!("invalid TOML, or a value of the wrong type, at line {line}")
            }
        };
        Some(format!("{}: {why}", file.display()))
    });
    faults.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::agent_message::Kind;
    use crate::runtime::fake::FakeRuntime;

    #[tokio::test(start_paused = true)]
    async fn each_unreadable_file_gets_one_event() {
        let dir = tempfile::tempdir().unwrap();
        for (registry, text) in [
            ("a", "[host.'https://m']\nca = 'f'"),
            ("b", "[host.'https://m'"),
            ("c", "[host.m]\nskip_verify = 'secret'"),
        ] {
            fs::create_dir(dir.path().join(registry)).unwrap();
            fs::write(dir.path().join(registry).join("hosts.toml"), text).unwrap();
        }
        let context = Arc::new(NodeContext::for_tests(
            Arc::new(FakeRuntime::default()),
            dir.path(),
        ));
        let _ = tokio::time::timeout(
            3 * CHECK_INTERVAL,
            run(context.clone(), dir.path().to_owned()),
        )
        .await;
        let events = std::iter::from_fn(|| match context.outbox.take()?.kind? {
            Kind::PodEvent(event) => Some(event.message),
            _ => None,
        });
        let expected = [("b", 1), ("c", 2)].map(|(registry, line)| {
            format!("Pulls ignore {}/{registry}/hosts.toml: invalid TOML, or a value of the wrong type, at line {line}", dir.path().display())
        });
        assert_eq!(Vec::from_iter(events), expected);
    }
}
