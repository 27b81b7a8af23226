//! A recovery point that the leader reports as proved can be recovered, unless the archive was damaged since.

use archive::Archive;
use archive::secret_keys::SecretKeys;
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
    let options = RestoreOptions {
        at: Some(revision.to_string()),
        gap: 1_000_000,
        keep_workloads: true,
        secrets: SecretKeys {
            keyring: leader
                .api
                .registry()
                .secrets()
                .keyring()
                .as_deref()
                .cloned(),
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
    let branch = archive.on_branch(status.branch.as_deref().or(Some("main")));
    Some(match restore_in(&seams, &branch, &options).await {
        Ok(restored) if restored.at == revision => Ok(revision),
        Ok(restored) => Err(violation(format!(
            "revision {revision} is proved, but its recovery gave {}",
            restored.at
        ))),
        Err(error) => Err(violation(format!(
            "revision {revision} is proved, but its recovery failed: {error}"
        ))),
    })
}
