//! The end of a run: the faults stop, and an operator carries out the printed remedies until every member serves.

use crate::faults::{heal, shuffled, start_in_any_order};
use crate::invariants::remedies::{self, Remedy};
use crate::invariants::{availability, fencing};
use crate::members::{self, ChangeError};
use crate::probe;
use crate::survey::Survey;
use crate::world::World;
use fakes::SimRng;
use seed_runner::Violation;
use std::time::Duration;
use tokio::time::Instant;

/// How long servers have to serve, or to print a remedy. Digests are compared every 10 s.
const PATIENCE: Duration = Duration::from_secs(30);
/// More than one for each server, and a recovery.
const REMEDIES_MAX: usize = 10;

/// Returns the remedies that were needed.
pub async fn run(world: &mut World, rng: &SimRng) -> Result<Vec<Remedy>, Violation> {
    world.clients.set_paused(true);
    heal(world);
    // The cluster is judged first with a minority still off, and again when that has returned.
    let mut starting = shuffled(rng, world.cluster.stopped());
    let minority = world.cluster.in_use().len().saturating_sub(1) / 2;
    let staying_off = rng.one_of(&[0, minority]);
    starting.truncate(starting.len().saturating_sub(staying_off));
    start_in_any_order(world, rng, starting).await?;
    let mut survey = judge(world).await?;
    if !world.cluster.stopped().is_empty() {
        remedies::check_while_some_are_off(&survey)?;
        world.trace.note("start the other servers");
        start_in_any_order(world, rng, world.cluster.stopped()).await?;
        survey = judge(world).await?;
    }
    let mut carried_out = Vec::new();
    loop {
        let printed = remedies::printed(&world.history, &survey)?;
        let Some(&chosen) = rng.pick(&printed) else {
            return Ok(carried_out);
        };
        if carried_out.len() == REMEDIES_MAX {
            return Err(remedies::failed(chosen, &"too many remedies were needed"));
        }

        world.note_states();
        world.step += 1;
        let (remedy, restored) = match carry_out(world, chosen).await? {
            Ok(restored) => (chosen, restored),
            Err(refusal) => {
                let first = rebuild_first(world, &survey, &printed, chosen, &refusal);
                let first = first.ok_or_else(|| remedies::failed(chosen, &refusal))?;
                let restored = carry_out(world, first).await?;
                (
                    first,
                    restored.map_err(|error| remedies::failed(first, &error))?,
                )
            }
        };
        carried_out.push(remedy);

        survey = settle(world).await?;
        remedies::check_restored(remedy, &survey, &restored)?;
        check(world, &survey)?;
    }
}

/// The rebuild of a member that the refusal of `refused` names. It has a printed remedy too, or is gone for good and has come back into the
/// membership by a rollback.
fn rebuild_first(
    world: &World,
    survey: &Survey,
    printed: &[Remedy],
    refused: Remedy,
    refusal: &ChangeError,
) -> Option<Remedy> {
    let Remedy::Rebuild { through, .. } = refused else {
        return None;
    };
    let members = &survey
        .servers
        .iter()
        .find(|it| it.machine == through)?
        .members;
    let refusal = refusal.to_string();
    let names = remedies::advised_first(&refusal);

    let mut machines = world.cluster.machines.iter().enumerate();
    machines.find_map(|(machine, it)| {
        let rebuild = Remedy::Rebuild { machine, through };
        let is_named = members.contains(&it.peer.id) && names.contains(&it.peer.name.as_str());
        (is_named && (it.is_retired || printed.contains(&rebuild))).then_some(rebuild)
    })
}

/// Returns the machines that must serve, or why the removal of a server has failed.
async fn carry_out(
    world: &mut World,
    remedy: Remedy,
) -> Result<Result<Vec<usize>, ChangeError>, Violation> {
    match remedy {
        Remedy::Rebuild { machine, through } => rebuild(world, machine, through).await,
        Remedy::Recover { machine } => recover(world, machine).await.map(Ok),
    }
}

async fn judge(world: &mut World) -> Result<Survey, Violation> {
    let survey = settle(world).await?;
    check(world, &survey)?;
    Ok(survey)
}

fn check(world: &World, survey: &Survey) -> Result<(), Violation> {
    fencing::check(&world.history, survey)?;
    availability::check(&world.history, survey)
}

/// Waits until every running server serves, or is fenced while others serve. Returns the last survey.
async fn settle(world: &mut World) -> Result<Survey, Violation> {
    let deadline = Instant::now() + PATIENCE;
    // Servers that have just met need time to notice each other.
    world.wait_ms(3_000).await?;
    loop {
        let survey = probe::survey(world).await?;
        let mut servers = survey.servers.iter();
        let is_settled = survey.serving().is_some()
            && servers.all(|server| server.serves() || server.record.fenced_at.is_some());
        if is_settled || Instant::now() >= deadline {
            return Ok(survey);
        }
        world.wait_ms(2_000).await?;
    }
}

/// Removes a server, and joins an empty one under its name.
async fn rebuild(
    world: &mut World,
    machine: usize,
    through: usize,
) -> Result<Result<Vec<usize>, ChangeError>, Violation> {
    let remedy = Remedy::Rebuild { machine, through };
    let mut endpoints = world.cluster.endpoints().into_iter();
    let endpoint = endpoints.find(|endpoint| endpoint.id.machine == through);
    let endpoint = endpoint.expect("the survey has just found it serving");
    let peer = world.cluster.machines[machine].peer.clone();
    if let Err(refusal) = members::remove(world, &endpoint, machine).await? {
        return Ok(Err(refusal));
    }

    let deadline = Instant::now() + PATIENCE;
    while endpoint
        .replica
        .status()
        .members
        .iter()
        .any(|it| it.id == peer.id)
    {
        if Instant::now() >= deadline {
            return Err(remedies::failed(remedy, &"the server is still a member"));
        }
        world.wait_ms(500).await?;
    }
    world.retire(machine)?;
    let joined = members::join(world, &endpoint, Some(peer.name)).await?;
    let joined = joined.map_err(|error| remedies::failed(remedy, &error))?;
    Ok(Ok(vec![through, joined]))
}

/// Stops all servers, recovers the cluster from one disk, and joins an empty server. Returns the machines that must serve.
async fn recover(world: &mut World, machine: usize) -> Result<Vec<usize>, Violation> {
    let remedy = Remedy::Recover { machine };
    world.crash(machine)?;
    for other in world.cluster.in_use() {
        if other != machine {
            world.retire(other)?;
        }
    }
    let name = world.cluster.name(machine);
    world.trace.note(format_args!("recover from {name}'s disk"));
    world.history.may_fork = true;
    world.has_changed_members = true;
    let recovered = members::recover_from_disk(&world.cluster.machines[machine]);
    recovered.map_err(|error| remedies::failed(remedy, &error))?;
    world.cluster.machines[machine].record.fenced_at = None;
    world.start(machine).await?;
    remedies::check_restored(remedy, &settle(world).await?, &[machine])?;
    let endpoint = world.cluster.endpoints().remove(0);
    let joined = members::join(world, &endpoint, None).await?;
    let joined = joined.map_err(|error| remedies::failed(remedy, &error))?;
    Ok(vec![machine, joined])
}
