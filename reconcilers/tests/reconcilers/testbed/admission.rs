//! Admits a draft with the real write path, as the server's controller loop does.

use admission::Random;
use admission::plugins::Chain;
use admission::write::{Environment, Origin, Overlay, Prepared, Stage, Transaction, Write};
use eventstore::{Actor, Key, Time, View};
use kinds::catalog::{Catalog, Definitions};
use reconcilers::{Draft, Refusal, Verb};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::definition::DEFINITIONS;
use types::write::Operation;

pub struct Admission {
    pub catalog: Arc<Catalog>,
    pub plugins: Arc<Chain>,
    /// Lets a controller delete the namespace `default`, which admission protects.
    pub default_is_deletable: bool,
    random: Random,
}

#[derive(Debug)]
pub enum NotAdmitted {
    /// The draft was decided over an outdated world.
    Conflict(String),
    Refused(Refusal),
}

impl Admission {
    pub fn new() -> Self {
        let counter = AtomicU64::new(0);
        Self {
            catalog: Catalog::builtin(),
            plugins: Arc::new(Chain::builtin(300)),
            default_is_deletable: false,
            random: Random::new(move || counter.fetch_add(1, Ordering::Relaxed)),
        }
    }

    pub fn admit(
        &self,
        view: &View,
        actor: &Actor,
        now: Time,
        draft: Draft,
    ) -> Result<Prepared, NotAdmitted> {
        let deletes_default = matches!(&draft.writes[..], [(key, Operation::Delete(_))] if *key == Key::namespace_object("default"));
        let plugins = if deletes_default && self.default_is_deletable {
            Arc::default()
        } else {
            self.plugins.clone()
        };
        let env = Environment {
            sealer: None,
            requester: None,
            origin: match actor {
                Actor::User { .. } => Origin::Client,
                _ => Origin::Controller,
            },
            actor: actor.clone(),
            dry_run: false,
            now,
            random: self.random.clone(),
            plugins,
            dynamic: Default::default(),
            service_cidr: "10.96.0.0/16".into(),
        };
        let mut transaction = Transaction::new(&env, Overlay::new(view.clone()));
        for expectation in draft.expectations {
            if !transaction.cluster().satisfies(&expectation) {
                return Err(NotAdmitted::Conflict(format!("{expectation:?}")));
            }
            transaction.expect(expectation);
        }
        let definitions =
            Definitions::fold(&Vec::from_iter(view.list(DEFINITIONS, None).cloned()), &[]);
        for (key, operation) in draft.writes {
            let kind = self.catalog.by_resource(&key.resource);
            let kind = kind.or_else(|| {
                definitions
                    .established()
                    .find(|kind| kind.resource() == *key.resource)
            });
            let kind = kind.unwrap_or_else(|| panic!("{key} is not in the catalog"));
            let (verb, is_event) = (
                Verb::of(&operation),
                matches!(operation, Operation::Record(_)),
            );
            let Err(refusal) = transaction.write(Write::new(kind, key.clone(), operation)) else {
                continue;
            };
            let message = refusal.to_string();
            match refusal.stage {
                Stage::Validation if is_event => panic!("invalid Event {key}: {message}"),
                _ if is_event => {}
                Stage::Precondition => return Err(NotAdmitted::Conflict(message)),
                _ => {
                    return Err(NotAdmitted::Refused(Refusal {
                        by: None,
                        key,
                        verb,
                        message,
                    }));
                }
            }
        }
        Ok(transaction.finish())
    }
}
