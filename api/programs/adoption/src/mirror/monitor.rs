//! Watches over the source as a whole: whether it answers, and which resources it has.

use super::message::{Message, now};
use crate::source::{API_SERVICES, Discovered, Source, SourceError, discover};
use kinds::catalog::Catalog;
use replica::Replica;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Discovery lags behind a definition, so after a change it is repeated at growing intervals.
const MIN_DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DISCOVERY_INTERVAL: Duration = Duration::from_secs(300);

/// A quiet watch cannot be told from a broken network, so this bounds the start of a gap.
pub(super) async fn heartbeat(source: Source, id: String, messages: mpsc::Sender<Message>) {
    loop {
        let sent = now();
        let message = match source.id().await {
            Ok(found) if found == id => Message::Alive(sent),
            Ok(_) => {
                Message::Unreachable("another cluster answers at the source's address".to_owned())
            }
            Err(error) => Message::Unreachable(error.message),
        };
        drop(messages.send(message).await);
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

pub(super) async fn discovery(
    source: Source,
    replica: Replica,
    changed: Arc<Notify>,
    messages: mpsc::Sender<Message>,
) {
    let mut interval = MIN_DISCOVERY_INTERVAL;
    loop {
        let discovering = async {
            let found = discover(&source).await?;
            let removed = removed(&source, &replica, &found).await;
            Ok(Message::Discovered(found, removed))
        };
        drop(
            messages
                .send(
                    discovering
                        .await
                        .unwrap_or_else(|error: SourceError| Message::Unreachable(error.message)),
                )
                .await,
        );
        sleep(MIN_DISCOVERY_INTERVAL).await;
        interval = match timeout(interval, changed.notified()).await {
            Ok(()) => MIN_DISCOVERY_INTERVAL,
            Err(_) => MAX_DISCOVERY_INTERVAL.min(interval * 4),
        };
    }
}

/// A server that has just started leaves resources out of its discovery, so their absence there is not enough.
async fn removed(source: &Source, replica: &Replica, found: &Discovered) -> BTreeSet<String> {
    let (view, mut removed) = (replica.view(), BTreeSet::new());
    for name in Vec::from_iter(
        view.resources()
            .filter(|name| view.count(name) > 0)
            .map(ToString::to_string),
    ) {
        let Some((group, _)) = name.split_once('/') else {
            continue;
        };
        let is_aggregated = || {
            view.list(API_SERVICES, None)
                .map(|it| it.to_value())
                .any(|it| it["spec"]["group"] == group && it["spec"]["service"].is_object())
        };
        if !found.resources.contains_key(&name)
            && !found.failed_groups.contains_key(group)
            && Catalog::builtin().by_resource(&name).is_none()
            && !is_aggregated()
            && matches!(source.definition(&name).await, Ok(None))
        {
            removed.insert(name);
        }
    }
    removed
}
