//! Takes a [`Survey`] of the running servers.

use crate::history::Point;
use crate::injected_bugs::{InjectedBug, withhold_advice};
use crate::process::Endpoint;
use crate::survey::{Server, Survey};
use crate::world::World;
use futures::future::join_all;
use seed_runner::Violation;

/// Tries a write and a read on each running server.
pub async fn survey(world: &mut World) -> Result<Survey, Violation> {
    let clients = &world.clients.clone();
    let endpoints = world.cluster.endpoints();
    let probes = endpoints.iter().map(|endpoint| async move {
        let was_fenced = endpoint.replica.fenced().is_some();
        let (writes, reads) = tokio::join!(clients.write(endpoint, 0, 0), clients.read(endpoint));
        (was_fenced, writes, reads)
    });
    let results = world.during(join_all(probes)).await?;
    let mut servers = Vec::new();
    for (endpoint, (was_fenced, writes, reads)) in endpoints.iter().zip(results) {
        if !world.cluster.machines[endpoint.id.machine].is_retired {
            servers.push(Server {
                was_fenced,
                writes,
                reads,
                ..inspect(world, endpoint)
            });
        }
    }
    let mut survey = Survey {
        servers,
        has_changed_members: world.has_changed_members,
        leaving: world.leaving.clone(),
    };
    if world.options.bug == Some(InjectedBug::PartialAdvice) {
        withhold_advice(&world.history, &mut survey);
    }
    Ok(survey)
}

fn inspect(world: &World, Endpoint { id, replica }: &Endpoint) -> Server {
    let status = replica.status();
    let voters = status.members.iter().filter(|member| member.voter);
    Server {
        machine: id.machine,
        id: status.id,
        point: Point::from(&replica.view()),
        record: world.cluster.machines[id.machine].record.clone(),
        members: status.members.iter().map(|member| member.id).collect(),
        voters: voters.map(|member| member.id).collect(),
        was_fenced: false,
        writes: false,
        reads: false,
        name: status.name,
        messages: status.fault.into_iter().chain(status.warnings).collect(),
    }
}
