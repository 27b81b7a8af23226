//! Records sensitive access in history: reads of Secrets, connections to pods, and issued credentials. See docs/reference/audit.md.
//!
//! A request only counts its access in memory (`tally`), and a task proposes the records (`writer`). A record is a hidden object that
//! one event creates and removes, so it is replicated, archived and pruned with the changes, and takes no memory afterwards.

pub(crate) mod coverage;
pub mod flush;
mod own_coverage;
mod tally;
mod user_certificate;
mod writer;

pub use user_certificate::UserCertificate;
pub use writer::{Settings, Writer};

use admission::write::SECRETS;
use eventstore::{Actor, Key, Text, VERSION_COVERAGE, VERSION_FACTS};
use eventstore_disk::Group;
use protocol::AccessVerb;
use replica::Replica;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tally::Tally;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use types::access::User;

/// A response with more Secrets than this is recorded by namespace.
const MAX_NAMED_SECRETS: usize = 20;
const MAX_DETAIL_BYTES: usize = 1_024;

/// Records nothing until its [`Writer`] has started. Cheap to clone.
#[derive(Clone, Default)]
pub struct AccessLog(Arc<OnceLock<Inner>>);

struct Inner {
    replica: Replica,
    settings: Settings,
    tally: Mutex<Tally>,
    /// Each is answered once all earlier accesses are in the log.
    flushes: mpsc::Sender<oneshot::Sender<()>>,
    /// Wakes the idle writer for an access or a flush.
    has_work: Notify,
}

impl Inner {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AccessLog {
    /// An empty name in `object` stands for many objects, and an empty namespace for all.
    pub fn record(&self, actor: &Actor, verb: AccessVerb, object: &Key, detail: &str) {
        if let Some(log) = self.0.get().filter(|log| !log.settings.is_off) {
            let detail = &detail[..detail.floor_char_boundary(MAX_DETAIL_BYTES)];
            let now = (log.replica.now(), Instant::now());
            log.tally().count(actor, verb, object, detail, now);
            log.has_work.notify_one();
        }
    }

    /// Records a 401 or a 403: under the ServiceAccount if this is one's own request, and a person's under `asked`.
    pub(crate) fn denied(&self, sender: &User, asked: &Key, detail: &str) {
        let level = self.0.get().map_or(0, |log| log.replica.view().level);
        let account = sender.name.strip_prefix("system:serviceaccount:");
        let account = account.filter(|_| sender.impersonator.is_none());
        match account.and_then(|it| it.split_once(':')) {
            Some((namespace, name)) if level >= VERSION_FACTS => {
                let account = Key::new("serviceaccounts", namespace, name);
                self.record(&user(&sender.name), AccessVerb::Denied, &account, detail);
            }
            None if level >= VERSION_COVERAGE && is_person(sender) => {
                let actor = Actor::User {
                    user: sender.name.as_str().into(),
                    groups: Vec::new(),
                    impersonator: sender.impersonator.as_deref().map(Into::into),
                    client: Text::default(),
                    address: Text::default(),
                };
                self.record(&actor, AccessVerb::Denied, asked, detail);
            }
            Some(_) | None => {}
        }
    }

    /// Records that the values of those of `keys` that are Secrets were sent by `route`.
    pub fn read<'a>(&self, actor: &Actor, keys: impl IntoIterator<Item = &'a Key>, route: &str) {
        let mut secrets = BTreeSet::from_iter(
            keys.into_iter()
                .filter(|key| key.resource == SECRETS)
                .cloned(),
        );
        if secrets.len() > MAX_NAMED_SECRETS {
            secrets = secrets
                .into_iter()
                .map(|key| Key {
                    name: Text::default(),
                    ..key
                })
                .collect();
        }
        for secret in &secrets {
            self.record(actor, AccessVerb::Read, secret, route);
        }
    }

    /// As much of a command as may be stored. The first word may itself be a whole command line, or an assignment.
    pub(crate) fn command(&self, words: &[String]) -> String {
        if self.0.get().is_some_and(|log| log.settings.keeps_arguments) {
            return words.join(" ");
        }
        let program = words
            .first()
            .and_then(|word| word.split(|c: char| c.is_whitespace() || c == '=').next());
        program.unwrap_or_default().to_owned()
    }
}

/// Names that begin with `system:` are the anonymous user, nodes and Kubernetes' components.
fn is_person(sender: &User) -> bool {
    sender.impersonator.is_some() || !sender.name.starts_with("system:")
}

/// The actor of an access that is no request of the API. A node's own actor would be rejected once its session has ended.
pub fn user(name: &str) -> Actor {
    Actor::User {
        user: name.into(),
        groups: Vec::new(),
        impersonator: None,
        client: Text::default(),
        address: Text::default(),
    }
}

/// As the node's kubelet would be named.
pub fn node(name: &str) -> Actor {
    user(&format!("system:node:{name}"))
}

/// It has all that a search filters by. Frozen.
pub fn record_key(verb: &AccessVerb, object: &Key) -> Key {
    Key::new(
        Group::ACCESS,
        object.namespace.clone(),
        format!("{verb} {} {}", object.resource, object.name),
    )
}

/// The verb and the accessed object, if this is the key of a record.
pub fn subject(key: &Key) -> Option<(&str, Key)> {
    let mut words = (key.resource == Group::ACCESS).then(|| key.name.splitn(3, ' '))?;
    Some((
        words.next()?,
        Key::new(words.next()?, key.namespace.clone(), words.next()?),
    ))
}
