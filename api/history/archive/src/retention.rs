//! `--archive-retention`: the leader expires its archive periodically.

use super::ArchiveError;
use super::archiver::is_archiver;
use super::expire::Plan;
use super::opener::Opener;
use eventstore::Text;
use replica::Replica;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a server checks whether it leads and an expiry is due.
const POLL: Duration = Duration::from_secs(10);
/// Between two expiries, each of which reads the header of every file.
const INTERVAL: Duration = Duration::from_secs(6 * 3_600);
const RETRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// Runs as long as the server; works while it leads. Without a retention it returns at once.
pub(super) async fn run(replica: &Replica, mut opener: Opener, retention_s: Option<u64>) {
    let Some(retention_s) = retention_s else {
        return;
    };
    let mut next = Instant::now();
    loop {
        sleep(POLL).await;
        if !is_archiver(replica) || Instant::now() < next {
            continue;
        }
        let wait = match expire_as_leader(replica, &mut opener, retention_s).await {
            Ok(()) => INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "failed to expire old files of the archive; retrying");
                RETRY_INTERVAL
            }
        };
        next = Instant::now() + wait;
    }
}

/// One expiry by a server, which also respects the holds that are not archived yet.
pub async fn expire_as_leader(
    replica: &Replica,
    opener: &mut Opener,
    retention_s: u64,
) -> Result<(), ArchiveError> {
    let (archive, cluster) = (opener.archive().await?, replica.view().cluster);
    let hold = earliest_hold(replica);
    let plan = Plan::new(&archive, cluster, retention_s, hold.clone()).await?;
    let Some((base, _)) = plan.base else {
        return Ok(());
    };
    if !is_archiver(replica) || earliest_hold(replica) != hold {
        let why = "the leader or the holds changed while the base was verified";
        return Err(ArchiveError::Refused(why.to_owned()));
    }
    plan.execute(&archive).await?;
    tracing::info!(
        base,
        files = plan.files.len(),
        bytes = plan.bytes(),
        "expired the archive before a base"
    );
    Ok(())
}

fn earliest_hold(replica: &Replica) -> Option<(Text, u64)> {
    let view = replica.view();
    let (name, revision) = view.retention.holds().min_by_key(|hold| hold.1)?;
    Some((name.clone(), revision))
}
