//! Narrows a survey to one event: its objects, and what depends on them.

use std::collections::BTreeSet;

use eventstore::{Envelope, Key};
use protocol::UnseenReason;

use crate::graph;
use crate::object::Decoded;
use crate::resources::{DAEMON_SETS, DEPLOYMENTS, STATEFUL_SETS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status::number;
use crate::walk::{Hop, MAX_OBJECTS};

pub struct Impact<'a> {
    scene: Scene<'a>,
    before: Scene<'a>,
    changed: BTreeSet<Key>,
}

pub enum Effect {
    None,
    NewFault,
    /// A changed object is still rolling out, or has a fault and had one before.
    Unfinished,
}

impl<'a> Impact<'a> {
    pub fn of(scene: Scene<'a>, event: &Envelope) -> Self {
        let seen = event
            .happened
            .changes()
            .iter()
            .filter(|it| scene.reader.records.sees(&it.key, it.revision));
        Self {
            scene,
            before: Scene {
                time: event.time,
                ..scene.earlier(event.first - 1)
            },
            changed: seen.map(|it| it.key.clone()).collect(),
        }
    }

    pub fn on(&self, hop: &Hop) -> Effect {
        let is_worse = || {
            let was = Hop::of(self.before, &hop.key);
            was.object.is_none() || was.fault.is_none() || (hop.is_down() && !was.is_down())
        };
        if hop.fault.is_some() && self.reaches(&hop.key) && is_worse() {
            Effect::NewFault
        } else if self.changed.contains(&hop.key)
            && (hop.fault.is_some() || hop.object.as_ref().is_some_and(is_rolling_out))
        {
            Effect::Unfinished
        } else {
            Effect::None
        }
    }

    fn reaches(&self, key: &Key) -> bool {
        let (mut open, mut seen) = (
            std::collections::VecDeque::from([key.clone()]),
            BTreeSet::new(),
        );
        while let Some(key) = open.pop_front() {
            if self.changed.contains(&key) {
                return true;
            }
            if seen.len() > MAX_OBJECTS {
                self.scene
                    .reader
                    .miss(&UnseenReason::Limit, "more distant dependencies");
                break;
            }
            let edges = [self.scene, self.before]
                .into_iter()
                .filter_map(|scene| Some(graph::edges(scene, &scene.get(&key)?, Stage::ALL)));
            open.extend(
                edges
                    .flatten()
                    .filter(|it| it.relation != graph::Relation::SelectedBy)
                    .map(|it| it.to)
                    .filter(|it| seen.insert(it.clone())),
            );
        }
        false
    }
}

fn is_rolling_out(object: &Decoded) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    let (updated, wanted) = match object.resource() {
        _ if spec["paused"] == true || spec["updateStrategy"]["type"] == "OnDelete" => {
            return false;
        }
        DEPLOYMENTS => (&status["updatedReplicas"], number(&status["replicas"])),
        STATEFUL_SETS => (
            &status["updatedReplicas"],
            number(&spec["replicas"])
                - number(&spec["updateStrategy"]["rollingUpdate"]["partition"]),
        ),
        DAEMON_SETS => (
            &status["updatedNumberScheduled"],
            number(&status["desiredNumberScheduled"]),
        ),
        _ => return false,
    };
    number(&status["observedGeneration"]) < number(&object["metadata"]["generation"])
        || number(updated) < wanted
}
