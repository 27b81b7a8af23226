//! The operator's changes of the membership: a join, a removal, and the recovery from one disk.

use crate::clients::new_request;
use crate::cluster::Machine;
use crate::process::Endpoint;
use crate::world::World;
use eventstore::Intent;
use eventstore_disk::{Store, StoreConfig, StoreError};
use raft::{Applied, Member, Offline};
use replica::Replica;
use replica::membership::record::{self, Record, Wanted};
use replica::membership::{reconcile, stored};
use seed_runner::Violation;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    NoLeader(#[from] replica::Unavailable),
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Write(#[from] stored::WriteError<Infallible>),
}

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Log(#[from] std::io::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Disk(#[from] seams::DiskError),
}

/// Joins an empty machine through a server. It starts only if the request succeeds.
pub async fn join(
    world: &mut World,
    through: &Endpoint,
    name: Option<String>,
) -> Result<Result<usize, ChangeError>, Violation> {
    let replica = &through.replica;
    let max_level = replica.max_supported_version();
    let index = world.cluster.add(name, replica.node().cluster(), max_level);
    let record = member_record(world, index);
    world.has_changed_members = true;
    let name = &record.name;
    world.trace.note(format_args!(
        "join {name} with id {} through {}",
        record.id,
        replica.name()
    ));
    if let Err(error) = world.during(write(replica, &record)).await? {
        world.trace.note(format_args!("the join failed: {error}"));
        world.retire(index)?;
        return Ok(Err(error));
    }
    world.start(index).await?;
    Ok(Ok(index))
}

/// Requests a removal, as `reckon member remove` does. The leader carries it out later.
pub async fn remove(
    world: &mut World,
    through: &Endpoint,
    index: usize,
) -> Result<Result<(), ChangeError>, Violation> {
    let replica = &through.replica;
    let record = Record {
        wanted: Wanted::Gone,
        ..member_record(world, index)
    };
    world.has_changed_members = true;
    world.leaving.insert(record.id);
    let name = &record.name;
    world
        .trace
        .note(format_args!("remove {name} through {}", replica.name()));
    let removal = async {
        let replication = replica.replication_status(Instant::now() + TIMEOUT).await?;
        let records = record::all(&replica.view());
        reconcile::may_remove(&records, &replication, record.id).map_err(ChangeError::Refused)?;
        write(replica, &record).await
    };
    let result = world.during(removal).await?;
    if let Err(error) = &result {
        world
            .trace
            .note(format_args!("the removal failed: {error}"));
    }
    Ok(result)
}

/// What `reckon server --recover-from-disk --even-if-fenced` does to the log and the fence of a stopped server.
pub fn recover_from_disk(machine: &Machine) -> Result<(), RecoveryError> {
    let directory = machine.disks.directory();
    let log = Offline::open(directory.clone())?;
    let database = replica::current_database(&*directory)?;
    let (state, membership) = Store::read_state(&*directory, &database, &StoreConfig::default())?;
    let eventstore::Position { term, index } = state.view().position;
    let applied = Applied {
        position: (index > 0).then_some(raft::Position { term, index }),
        membership,
    };
    log.recover(&applied, Vec::new(), &machine.entropy)?;
    Ok(replica::lower_fence(&*directory)?)
}

fn member_record(world: &World, index: usize) -> Record {
    let peer = world.cluster.machines[index].peer.clone();
    record::of_member(&Member { peer, voter: true })
}

async fn write(replica: &Replica, record: &Record) -> Result<(), ChangeError> {
    let mut request = new_request(replica);
    let written =
        stored::write::<Infallible>(replica, &mut request, Instant::now() + TIMEOUT, |view| {
            Ok(Some(record::draft(view, Intent::Update, record, &[])))
        });
    written.await?;
    Ok(())
}
