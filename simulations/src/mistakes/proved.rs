//! A recovery point that the leader reports as proved can be recovered, unless the archive was damaged since.

use archive::secret_keys::SecretKeys;
use archive::{Archive, ArchiveError, ArchiveStatus};
use recovery::new_cluster::{RestoreOptions, RestoreSeams, restore_in};

use crate::cluster::{SimCluster, SimServer};
use crate::fakes::SimRng;
use crate::invariants::Violation;

pub fn violation(detail: String) -> Violation {
    Violation::new("proved recovery points can be recovered", detail)
}

fn leader_status(cluster: &SimCluster) -> Option<ArchiveStatus> {
    let leader = cluster.servers[cluster.leader()?].parts.as_ref()?;
    archive::status(&leader.replica, &leader.archiving)
}

/// Recovers the moment that the leader's status calls recoverable from `archive` onto a server's disk, and returns its revision. None:
/// there is no such moment now.
pub async fn recover(
    cluster: &SimCluster,
    archive: &Archive,
    onto: &SimServer,
    rng: &SimRng,
) -> Option<Result<u64, Violation>> {
    let status = leader_status(cluster)?;
    let proof = status.check_writable().and_then(|()| status.proof()).ok()?;
    let revision = proof.revision;
    let branch = archive.on_branch(status.branch.as_deref().or(Some("main")));

    // The status prints a time and a revision, and an operator may use either. Later events can have the same time.
    let by_time = revision % 2 == 0;
    let moment = if by_time {
        proof.time.milli()
    } else {
        revision.to_string()
    };
    let mut recovered = recover_at(cluster, &branch, moment.clone(), onto, rng).await;
    if matches!(recovered, Err(ArchiveError::Ambiguous(_))) {
        // The clock was stepped back, and the error asks for a revision.
        recovered = recover_at(cluster, &branch, revision.to_string(), onto, rng).await;
    }

    Some(match recovered {
        Ok(at) if at == revision || (by_time && at > revision) => Ok(revision),
        Ok(at) => Err(violation(format!(
            "revision {revision} is proved, but the recovery of {moment} gave {at}"
        ))),
        Err(error) => Err(violation(format!(
            "revision {revision} is proved, but the recovery of {moment} failed: {error}"
        ))),
    })
}

/// For an archive that was never damaged.
pub fn check_no_gap_is_named(cluster: &SimCluster) -> Result<(), Violation> {
    match leader_status(cluster).and_then(|it| it.gaps().first().copied()) {
        Some(gap) => Err(violation(format!(
            "the status says that the archive lacks {gap}"
        ))),
        None => Ok(()),
    }
}

/// Returns the last revision of the recovered event.
pub async fn recover_at(
    cluster: &SimCluster,
    archive: &Archive,
    moment: String,
    onto: &SimServer,
    rng: &SimRng,
) -> Result<u64, ArchiveError> {
    let leader = cluster
        .leader()
        .and_then(|it| cluster.servers[it].parts.as_ref());
    let keyring = leader.and_then(|it| it.api.registry().secrets().keyring());
    let options = RestoreOptions {
        at: Some(moment),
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
