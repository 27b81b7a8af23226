//! Faults that begin once every member serves again, and never end.

use super::{partition, shuffled};
use crate::world::World;
use fakes::{DEFAULT_SPACE, SimRng};
use seams::DiskCapacity;
use seed_runner::Violation;

/// The slowest link over which the manual promises replication.
pub const SUPPORTED_BITS_PER_S: u64 = 2_000_000;
const BITS_PER_S: [u64; 4] = [
    100_000,
    SUPPORTED_BITS_PER_S,
    SUPPORTED_BITS_PER_S,
    8_000_000,
];
/// More than one batch of entries.
const LARGE_WRITE_BYTES: usize = 1_500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lasting {
    Down,
    Partition,
    /// The reserve is 5 % of the disk, and the floor a quarter of that.
    LowDisk {
        free_percent: u64,
    },
    /// A large write follows it.
    SlowLink {
        bits_per_s: u64,
    },
}

/// Begins one fault, or two in a larger cluster, and returns them.
pub async fn begin(world: &mut World, rng: &SimRng) -> Result<Vec<Lasting>, Violation> {
    let machines = shuffled(rng, world.cluster.in_use());
    let count = rng.between(1, (machines.len() as u64 / 2).max(1)) as usize;
    let mut faults = Vec::new();
    for machine in machines.into_iter().take(count) {
        let fault = draw(rng);
        let name = world.cluster.name(machine);
        world
            .trace
            .note(format_args!("{name} gets a lasting fault: {fault:?}"));
        apply(world, rng, machine, fault).await?;
        faults.push(fault);
    }
    Ok(faults)
}

fn draw(rng: &SimRng) -> Lasting {
    match rng.below(10) {
        0 => Lasting::Down,
        1..=3 => Lasting::Partition,
        4..=6 => Lasting::LowDisk {
            free_percent: rng.one_of(&[1, 3]),
        },
        _ => Lasting::SlowLink {
            bits_per_s: rng.one_of(&BITS_PER_S),
        },
    }
}

async fn apply(
    world: &mut World,
    rng: &SimRng,
    machine: usize,
    fault: Lasting,
) -> Result<(), Violation> {
    match fault {
        Lasting::Down => world.crash(machine)?,
        Lasting::Partition => partition(world, rng),
        Lasting::LowDisk { free_percent } => {
            world.cluster.machines[machine]
                .disks
                .set_space(DiskCapacity {
                    free: DEFAULT_SPACE.total * free_percent / 100,
                    ..DEFAULT_SPACE
                });
        }
        Lasting::SlowLink { bits_per_s } => {
            let name = world.cluster.name(machine);
            world.cluster.net.limit_bandwidth(&name, bits_per_s);
            if let Some(leader) = world.cluster.leader() {
                let clients = world.clients.clone();
                // The entry stays in the log even if the write times out.
                world
                    .during(clients.write(&leader, 0, LARGE_WRITE_BYTES))
                    .await?;
            }
        }
    }
    Ok(())
}
