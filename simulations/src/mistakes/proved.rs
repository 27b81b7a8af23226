//! A recovery point that the leader reports as proved can be recovered, unless the archive was damaged since.

use archive::secret_keys::SecretKeys;
use archive::{Archive, ArchiveError};
use recovery::new_cluster::{RestoreOptions, RestoreSeams, restore_in};

use crate::cluster::{SimCluster, SimServer};
use crate::fakes::SimRng;
use crate::invariants::Violation;

pub fn violation(detail: String) -> Violation {
    Violation::new("proved recovery points can be recovered", detail)
}

/// Recovers the leader's proved revision from `archive` onto a server's disk, and returns it. None: nothing is proved now.
pub async fn recover(
    cluster: &SimCluster,
    archive: &Archive,
    onto: &SimServer,
    rng: &SimRng,
) -> Option<Result<u64, Violation>> {
    let leader = cluster.servers[cluster.leader()?].parts.as_ref()?;
    let status =
        archive::status(&leader.replica, &leader.archiving).filter(|it| it.error.is_none())?;
    let revision = status.proof().ok()?.revision;
    let branch = archive.on_branch(status.branch.as_deref().or(Some("main")));
    Some(
        match recover_at(cluster, &branch, revision, onto, rng).await {
            Ok(at) if at == revision => Ok(revision),
            Ok(at) => Err(violation(format!(
                "revision {revision} is proved, but its recovery gave {at}"
            ))),
            Err(error) => Err(violation(format!(
                "revision {revision} is proved, but its recovery failed: {error}"
            ))),
        },
    )
}

/// Returns the last revision of the recovered event.
pub async fn recover_at(
    cluster: &SimCluster,
    archive: &Archive,
    revision: u64,
    onto: &SimServer,
    rng: &SimRng,
) -> Result<u64, ArchiveError> {
    let leader = cluster
        .leader()
        .and_then(|it| cluster.servers[it].parts.as_ref());
    let keyring = leader.and_then(|it| it.api.registry().secrets().keyring());
    let options = RestoreOptions {
        at: Some(revision.to_string()),
        gap: 1_000_000,
        keep_workloads: true,
        secrets: SecretKeys {
            keyring: keyring.as_deref().cloned(),
            may_leave_out: false,
        },
        former_servers: cluster
            .names()
            .into_iter()
            .map(|name| (name.clone(), format!("{name}:6443")))
            .collect(),
        ..RestoreOptions::default()
    };
    let seams = RestoreSeams {
        directory: onto.disks.directory(),
        clock: &onto.clock,
        entropy: rng,
    };
    Ok(restore_in(&seams, archive, &options).await?.at)
}
