//! What a write needs to know about the cluster's admission policies and webhooks.
//!
//! Every change of their configuration rewrites one hidden key, and every other write expects that key as its server last saw it.
//! So a server that has not applied a new webhook or policy yet cannot admit past it.

use super::Environment;
use super::pending::{Pending, Step};
use crate::Origin;
use crate::actors::user_of;
use crate::dynamic::Policies;
use eventstore::{Expectation, Key};
use kinds::catalog::Catalog;
use std::sync::Arc;
use types::access::{Access, Decision, Requester, User};

/// The group of webhook configurations, policies and bindings. No webhook or policy sees its objects.
pub const CONFIGURATION_GROUP: &str = "admissionregistration.k8s.io";

pub type Authorizer = Arc<dyn Fn(&User, &Access) -> Decision + Send + Sync>;

/// The default has no policies and no webhooks.
#[derive(Clone, Default)]
pub struct Dynamic {
    /// None if there are none.
    pub policies: Option<Arc<Policies>>,
    pub has_webhooks: bool,
    /// That [`version_key`] is as it was when the policies and webhooks were read.
    pub version: Option<Expectation>,
    /// None stands for the built-in catalog.
    pub catalog: Option<Arc<Catalog>>,
    /// For CEL's `authorizer`, in writes that have no requester.
    pub authorizer: Option<Authorizer>,
}

pub fn version_key() -> Key {
    Key::new(eventstore::Hidden::Admission.name(), "", "version")
}

impl Dynamic {
    pub fn is_active(&self) -> bool {
        self.has_webhooks || self.policies.is_some()
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.clone().unwrap_or_else(Catalog::builtin)
    }
}

impl Environment {
    /// The client, or else the user that Kubernetes would see behind the actor.
    pub fn requester_or_actor(&self) -> Arc<dyn Requester> {
        self.requester.clone().unwrap_or_else(|| {
            Arc::new(ActorRequester {
                user: user_of(&self.actor),
                authorizer: self.dynamic.authorizer.clone(),
            })
        })
    }
}

impl Pending {
    pub(super) fn guard_configuration(&mut self, env: &Environment) {
        if self.kind.group == CONFIGURATION_GROUP {
            if self.step != Step::Status {
                self.effects.touch(version_key());
            }
        // A restore plans from a linearizable view, and its first event may bring back a configuration.
        } else if env.origin != Origin::Restore {
            self.effects
                .expectations
                .extend(env.dynamic.version.clone());
        }
    }
}

struct ActorRequester {
    user: User,
    authorizer: Option<Authorizer>,
}

impl Requester for ActorRequester {
    fn user(&self) -> &User {
        &self.user
    }

    fn decide(&self, user: &User, access: &Access) -> Decision {
        match &self.authorizer {
            Some(authorizer) => authorizer(user, access),
            None => Decision::Error("no authorizer is available".to_owned()),
        }
    }

    /// Only requests have audit events.
    fn annotate(&self, _: &str, _: String) {}
}
