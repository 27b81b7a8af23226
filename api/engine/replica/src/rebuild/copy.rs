//! One attempt at a rebuild: download the donor's state, verify it, and switch to it.

use super::{Phase, plan, spare_bytes};
use crate::Replica;
use crate::machine::StoreMachine;
use eventstore_disk::{Store, StoreConfig, VerifyError};
use raft::RebuildError;
use seams::{Directory, Peer};
use std::sync::{Arc, Weak};

/// The records that are checked between two checks for cancellation.
const STEP_BYTES: u64 = 8 << 20;

pub(super) async fn rebuild_from(replica: &Replica, donor: &Peer) -> Result<(), RebuildError> {
    let (node, directory) = (replica.node(), replica.seams().directory.clone());
    let worker = replica.seams().runtime.worker("rebuild")?;
    // Dropped before the worker, which waits for its job.
    let wanted = Arc::new(());
    let damaged = replica.store().database();
    let admit = |received: u64, total: u64| -> Result<(), String> {
        check_still_in_use(replica.store(), &damaged)?;
        plan::check_space(replica.name(), total - received, spare_bytes(replica))?;
        replica.0.rebuild.set_phase(Phase::Copying {
            donor: donor.name.clone(),
            percent: received * 100 / total.max(1),
        });
        Ok(())
    };
    let copy = node.fetch_copy(donor, &*worker, &admit).await?;

    replica.0.rebuild.set_phase(Phase::Verifying {
        donor: donor.name.clone(),
    });
    let name = copy.database().to_owned();
    let job = {
        let (directory, name, wanted) = (directory.clone(), name.clone(), Arc::downgrade(&wanted));
        let config = replica.0.rebuild.store_config.clone();
        move || open_verified(directory, &name, config, &wanted)
    };
    let staged = seams::run(&*worker, job)
        .await?
        .map_err(|error| RebuildError::Abandoned(format!("the copy does not verify: {error}")))?;

    let machine = Box::new(StoreMachine::new(staged.clone(), directory, name, None));
    let in_use = replica.store().clone();
    let check = move || {
        check_still_in_use(&in_use, &damaged)?;
        check_same_history(&staged, &in_use)
    };
    node.install_copy(copy, machine, &*worker, Box::new(check))
        .await
}

/// Checks every record's checksum, and then the digest chain and each version against its event. Stops once `wanted` is dropped.
fn open_verified(
    directory: Arc<dyn Directory>,
    name: &str,
    config: StoreConfig,
    wanted: &Weak<()>,
) -> Result<Store, VerifyError> {
    let store = Store::open(directory, name, config)?;
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        if wanted.strong_count() == 0 {
            return Err(VerifyError::Cancelled);
        }
        next = store.scrub(&from, STEP_BYTES)?.next;
    }
    store.verify_while(0..=u64::MAX, |_| wanted.strong_count() > 0)?;
    Ok(store)
}

fn check_still_in_use(store: &Store, damaged: &str) -> Result<(), String> {
    if *store.database() == *damaged {
        return Ok(());
    }
    Err("a snapshot from the leader has replaced the damaged state".to_owned())
}

/// The digests are chained, so equal ones show that the copy has the very history that this server has applied.
fn check_same_history(copy: &Store, in_use: &Store) -> Result<(), String> {
    let (copy, own) = (copy.view(), in_use.view());
    if (copy.position, copy.revision, copy.digest) == (own.position, own.revision, own.digest) {
        return Ok(());
    }
    Err(format!(
        "the copy has the digest {} at revision {}, but this server has {} at revision {}",
        copy.digest, copy.revision, own.digest, own.revision
    ))
}
