//! The sandbox as `why` and a plan's health check use it: objects are put in place without admission, and the controllers go on from there.

use apiserver::registry::Registry;
use diagnosis::{Refusal, Replacement};
use eventstore::{Change, Intent, Key, Mutation, View};
use reconcilers::World;
use replica::Draft;
use tokio::time::Instant;

use super::sandbox::Sandbox;

pub(crate) fn sandbox(
    registry: &Registry,
    view: View,
    world: World,
    deadline: Instant,
) -> Box<dyn diagnosis::Sandbox> {
    let mut sandbox = Sandbox::new(registry, view, world);
    sandbox.deadline = deadline;
    Box::new(sandbox)
}

impl diagnosis::Sandbox for Sandbox {
    fn fork(&self) -> Box<dyn diagnosis::Sandbox> {
        Box::new(self.copy())
    }

    fn advance(&mut self, objects: &[Replacement], woken: &[Key]) -> bool {
        let mut drafts = Vec::new();
        for (key, object) in objects {
            let is_in_the_way = self.view().get(key).is_some_and(|it| {
                it.is_terminating() || object.as_ref().is_none_or(|new| new.uid() != it.uid())
            });
            let put = object.as_ref().map(|it| Mutation::Create {
                body: it.body(),
                uid: it.uid(),
            });
            for what in is_in_the_way
                .then_some(Mutation::Remove)
                .into_iter()
                .chain(put)
            {
                drafts.push((
                    self.server(),
                    Draft::objects(
                        Intent::Update,
                        Vec::new(),
                        vec![Change {
                            key: key.clone(),
                            what,
                        }],
                    ),
                ));
            }
        }
        let is_stored = drafts.len() == self.append(drafts);
        woken.iter().for_each(|key| self.wake(key));
        self.run();
        is_stored && self.incomplete.is_none()
    }

    fn state(&self) -> View {
        self.view().clone()
    }

    fn refusals(&self) -> Vec<Refusal> {
        self.record
            .refusals
            .iter()
            .map(|((owner, _), (message, by))| Refusal {
                owner: owner.clone(),
                message: message.clone(),
                by: by.clone(),
            })
            .collect()
    }
}
