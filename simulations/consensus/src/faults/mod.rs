//! The steps of a run. Each begins or ends a fault, and leaves the others as they are, so that faults overlap.

pub mod lasting;
mod rollback;

use crate::members;
use crate::options::{Release, Rollbacks};
use crate::world::World;
use eventstore::MAX_SUPPORTED_VERSION;
use fakes::{NetFaults, SimRng};
use seed_runner::Violation;
use std::time::Duration;

const MACHINES_MAX: usize = 6;

#[derive(Clone, Copy, Debug)]
enum Step {
    Crash,
    CrashLeader,
    CrashAll,
    Start,
    Partition,
    Heal,
    UnreliableNetwork,
    SlowDisk,
    Transfer,
    Snapshot,
    LargeWrites,
    PauseClients,
    Join,
    Remove,
    Upgrade,
    TakeImages,
    RollBack,
    RollBackHarmlessly,
}

fn draw(world: &World, rng: &SimRng) -> Step {
    let options = &world.options;
    let has_rollbacks = options.rollbacks != Rollbacks::None;
    if has_rollbacks && world.step == 1 {
        return Step::TakeImages;
    }
    let weight_if = |is_enabled: bool, weight: usize| if is_enabled { weight } else { 0 };
    let can_grow = world.cluster.in_use().len() < MACHINES_MAX;
    let weights = [
        (Step::Crash, 2),
        (Step::CrashLeader, 2),
        (Step::CrashAll, 1),
        (Step::Start, 6 * world.cluster.stopped().len()),
        (Step::Partition, 4),
        (Step::Heal, 5),
        (Step::UnreliableNetwork, 1),
        (Step::SlowDisk, 1),
        (Step::Transfer, 5),
        (Step::Snapshot, 2),
        (Step::LargeWrites, 2),
        (Step::PauseClients, 2),
        (
            Step::Join,
            weight_if(options.changes_members && can_grow, 4),
        ),
        (Step::Remove, weight_if(options.changes_members, 3)),
        (
            Step::Upgrade,
            weight_if(options.release == Release::Upgraded, 12),
        ),
        (Step::TakeImages, weight_if(has_rollbacks, 4)),
        (
            Step::RollBack,
            weight_if(options.rollbacks == Rollbacks::Any, 5),
        ),
        (
            Step::RollBackHarmlessly,
            weight_if(options.rollbacks == Rollbacks::Harmless, 3),
        ),
    ];
    let steps = weights
        .into_iter()
        .flat_map(|(step, weight)| vec![step; weight]);
    rng.one_of(&Vec::from_iter(steps))
}

/// Draws one step, carries it out, and lets some time pass.
pub async fn step(world: &mut World, rng: &SimRng) -> Result<(), Violation> {
    let machines = world.cluster.in_use();
    let Some(&machine) = rng.pick(&machines) else {
        return Ok(());
    };
    let name = world.cluster.name(machine);
    let leader = world.cluster.leader();
    match (draw(world, rng), leader) {
        (Step::Crash, _) => world.crash(machine)?,
        (Step::CrashLeader, Some(leader)) => world.crash(leader.id.machine)?,
        (Step::CrashAll, _) => {
            for index in &machines {
                world.crash(*index)?;
            }
            start_in_any_order(world, rng, machines).await?;
        }
        (Step::Start, _) => world.start(rng.one_of(&world.cluster.stopped())).await?,
        (Step::Partition, _) => partition(world, rng),
        (Step::Heal, _) => heal(world),
        (Step::UnreliableNetwork, _) => {
            world.trace.note("lose, delay and duplicate messages");
            world.has_delayed_messages = true;
            world.cluster.net.set_faults(NetFaults {
                loss_rate: rng.below(100_000),
                delay_rate: rng.below(200_000),
                max_delay_ms: rng.between(10, 1_000),
                duplicate_rate: rng.below(50_000),
            });
        }
        (Step::SlowDisk, _) => {
            let latency = Duration::from_millis(rng.between(2, 150));
            world
                .trace
                .note(format_args!("{name}'s disk takes {latency:?}"));
            world.cluster.machines[machine]
                .runtime
                .set_disk_latency(latency);
        }
        (Step::Transfer, Some(leader)) => {
            let from = leader.replica.name();
            world
                .trace
                .note(format_args!("transfer leadership from {from}"));
            // It may fail under the other faults.
            let _ = world
                .during(leader.replica.node().transfer_leadership(None))
                .await?;
        }
        (Step::Snapshot, _) => {
            world.trace.note("take a snapshot on each server");
            for endpoint in world.cluster.endpoints() {
                // This fails only if Raft has stopped, which the next observation reports.
                let _ = world.during(endpoint.replica.node().snapshot()).await?;
            }
        }
        (Step::LargeWrites, Some(leader)) => {
            let through = leader.replica.name();
            world
                .trace
                .note(format_args!("write large objects through {through}"));
            let clients = world.clients.clone();
            for _ in 0..rng.between(5, 40) {
                if !world.during(clients.write(&leader, 0, 2 << 10)).await? {
                    break;
                }
            }
        }
        (Step::PauseClients, _) => {
            let is_paused = rng.below(2) == 0;
            world.trace.note(if is_paused {
                "clients pause"
            } else {
                "clients go on"
            });
            world.clients.set_paused(is_paused);
        }
        // Both may fail under the other faults.
        (Step::Join, Some(leader)) => drop(members::join(world, &leader, None).await?),
        (Step::Remove, Some(leader)) => drop(members::remove(world, &leader, machine).await?),
        (Step::Upgrade, _) => upgrade_one(world).await?,
        (Step::TakeImages, _) => rollback::take_images(world, rng).await?,
        (Step::RollBack, _) => rollback::any_disks(world, rng).await?,
        (Step::RollBackHarmlessly, _) => rollback::harmless(world, rng, machine).await?,
        (
            Step::CrashLeader | Step::Transfer | Step::LargeWrites | Step::Join | Step::Remove,
            None,
        ) => {}
    }
    let longest_ms = rng.one_of(&[100, 1_500, 4_000]);
    world.wait_ms(rng.below(longest_ms)).await
}

/// Ends the faults of the network and the disks. Stopped servers stay stopped.
pub fn heal(world: &mut World) {
    world.trace.note("heal the network and the disks");
    world.cluster.net.heal();
    world.cluster.net.set_faults(NetFaults::default());
    for machine in &world.cluster.machines {
        machine.runtime.set_disk_latency(Duration::ZERO);
    }
}

pub async fn start_in_any_order(
    world: &mut World,
    rng: &SimRng,
    machines: Vec<usize>,
) -> Result<(), Violation> {
    for index in shuffled(rng, machines) {
        world.start(index).await?;
        let longest_ms = rng.one_of(&[1, 700, 3_000]);
        world.wait_ms(rng.below(longest_ms)).await?;
    }
    Ok(())
}

pub fn shuffled(rng: &SimRng, mut machines: Vec<usize>) -> Vec<usize> {
    for last in (1..machines.len()).rev() {
        machines.swap(last, rng.below(last as u64 + 1) as usize);
    }
    machines
}

/// Cuts some servers from all others, or from some others.
fn partition(world: &mut World, rng: &SimRng) {
    let names = world.cluster.names(&shuffled(rng, world.cluster.in_use()));
    if names.len() < 2 {
        return;
    }
    let (left, right) = names.split_at(rng.between(1, names.len() as u64 - 1) as usize);
    let right = &right[..rng.one_of(&[1, right.len(), right.len()])];
    let net = &world.cluster.net;
    let what = match rng.below(4) {
        0 => {
            net.cut_one_way(left, right);
            "drop the messages"
        }
        1 => {
            net.block_calls(left, right);
            "drop the calls"
        }
        _ => {
            net.cut(left, right);
            "cut both directions"
        }
    };
    world.trace.note(format_args!(
        "{what} from {} to {}",
        left.join(", "),
        right.join(", ")
    ));
}

async fn upgrade_one(world: &mut World) -> Result<(), Violation> {
    let mut machines = world.cluster.in_use().into_iter();
    let is_old = |index: &usize| world.cluster.machines[*index].max_level < MAX_SUPPORTED_VERSION;
    let Some(index) = machines.find(is_old) else {
        return Ok(());
    };
    world
        .trace
        .note(format_args!("upgrade {}", world.cluster.name(index)));
    world.crash(index)?;
    world.cluster.machines[index].max_level = MAX_SUPPORTED_VERSION;
    world.start(index).await
}
