//! Takes images of disks, and rolls disks back to them.

use super::{heal, shuffled, start_in_any_order};
use crate::cluster::Image;
use crate::world::World;
use fakes::SimRng;
use seed_runner::Violation;

/// Long enough for a healthy cluster to elect a leader, and for every server to catch up and to learn the others' progress.
const CATCH_UP_MS: u64 = 10_000;

/// Takes images of all disks: at once or one after another, and sometimes while the leader is cut off.
pub async fn take_images(world: &mut World, rng: &SimRng) -> Result<(), Violation> {
    // The old leader gathers an uncommitted tail, and the others begin an election after 550 to 700 ms.
    if rng.below(4) == 0
        && let Some(leader) = world.cluster.leader()
    {
        isolate(world, &[leader.id.machine]);
        let clients = world.clients.clone();
        tokio::spawn(async move { clients.write(&leader, 0, 0).await });
        world.wait_ms(rng.between(400, 900)).await?;
    }
    let longest_gap_ms = rng.one_of(&[0, 0, 20, 1_500]);
    let mut taken = Vec::new();
    for index in shuffled(rng, world.cluster.in_use()) {
        if world.cluster.machines[index].record.may_be_imaged {
            world.cluster.take_image(index, world.step);
            taken.push(world.cluster.name(index));
        }
        if longest_gap_ms > 0 {
            world.wait_ms(rng.below(longest_gap_ms)).await?;
        }
    }
    world.trace.note(format_args!(
        "take image {} of {}, up to {longest_gap_ms} ms apart",
        world.step,
        taken.join(", ")
    ));
    Ok(())
}

/// Rolls back one disk, a majority or all. The other servers go on, are cut off, or are stopped until a later step.
pub async fn any_disks(world: &mut World, rng: &SimRng) -> Result<(), Violation> {
    let machines = shuffled(rng, world.cluster.in_use());
    let majority = machines.len() / 2 + 1;
    let count = rng.one_of(&[1, majority, majority, majority, machines.len()]);
    let (chosen, others) = machines.split_at(count);
    let images = &world.cluster.machines[chosen[0]].images;
    let common_step = rng.pick(images).map(|image| image.step);
    let common_step = common_step.filter(|_| rng.below(3) > 0);
    if rng.below(2) == 0 {
        heal(world);
    }
    match rng.below(4) {
        0 => {}
        1 => isolate(world, others),
        _ => others.iter().try_for_each(|index| world.crash(*index))?,
    }
    let is_one_by_one = rng.below(5) == 0;
    for index in chosen {
        let images = &world.cluster.machines[*index].images;
        let common = images.iter().find(|image| Some(image.step) == common_step);
        if let Some(image) = common.or_else(|| rng.pick(images)).cloned() {
            world.history.may_fork = true;
            roll_back(world, *index, &image)?;
        }
        if is_one_by_one {
            start_in_any_order(world, rng, vec![*index]).await?;
        }
    }
    start_in_any_order(world, rng, chosen.to_vec()).await?;
    world.wait_ms(rng.below(4_000)).await
}

/// Rolls back one disk of a healthy cluster, and lets its server catch up.
pub async fn harmless(world: &mut World, rng: &SimRng, index: usize) -> Result<(), Violation> {
    let Some(image) = rng.pick(&world.cluster.machines[index].images).cloned() else {
        return Ok(());
    };
    heal(world);
    start_in_any_order(world, rng, world.cluster.stopped()).await?;
    world.wait_ms(CATCH_UP_MS).await?;
    // A write in flight might be on only this disk and one other.
    world.clients.set_paused(true);
    world.wait_ms(1_000).await?;
    roll_back(world, index, &image)?;
    world.clients.set_paused(false);
    world.start(index).await?;
    world.wait_ms(CATCH_UP_MS).await
}

fn roll_back(world: &mut World, index: usize, image: &Image) -> Result<(), Violation> {
    world.crash(index)?;
    world.cluster.restore(index, image);
    let name = world.cluster.name(index);
    world
        .trace
        .note(format_args!("ROLL BACK {name} to image {}", image.step));
    Ok(())
}

fn isolate(world: &mut World, machines: &[usize]) {
    let mut rest = world.cluster.in_use();
    rest.retain(|index| !machines.contains(index));
    let isolated = world.cluster.names(machines);
    world
        .cluster
        .net
        .cut(&isolated, &world.cluster.names(&rest));
    if !isolated.is_empty() {
        world
            .trace
            .note(format_args!("isolate {}", isolated.join(", ")));
    }
}
