//! Records sensitive access in history: reads of Secrets, connections to pods, issued credentials and refusals. See docs/reference/audit.md.
//!
//! A request only counts its access in memory (`tally`), and a task proposes the records (`writer`). A record is a hidden object that
//! one event creates and removes, so it is replicated, archived and pruned with the changes, and takes no memory afterwards.

pub mod coverage;
pub mod flush;
mod own_coverage;
pub(crate) mod refusal;
mod tally;
mod user_certificate;
mod writer;

pub use refusal::is_recorded_name;
pub use user_certificate::UserCertificate;
pub use writer::{Settings, Writer};

use admission::write::SECRETS;
use eventstore::{Actor, Facts, Key, Text};
use eventstore_disk::Group;
use protocol::AccessVerb;
use replica::Replica;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tally::{Counted, Tally};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

/// A response with more Secrets than this is recorded by namespace.
const MAX_NAMED_SECRETS: usize = 20;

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

/// Who made an access, and with which certificate or token.
#[derive(Clone, Debug)]
pub struct Sender {
    pub actor: Actor,
    pub credential: Option<Text>,
}

impl Sender {
    /// Leaves out an id that is too long to be recorded.
    pub fn new(actor: Actor, credential: Option<&str>) -> Self {
        let credential = credential.filter(|id| id.len() <= Facts::MAX_CREDENTIAL_BYTES);
        Self {
            actor,
            credential: credential.map(Into::into),
        }
    }
}

impl AccessLog {
    /// An empty name in `object` stands for many objects, and an empty namespace for all.
    pub fn record(&self, sender: &Sender, verb: AccessVerb, object: &Key, detail: &str) {
        self.count(Counted::new(sender.clone(), verb, object, detail));
    }

    fn count(&self, access: Counted) {
        if let Some(log) = self.0.get().filter(|log| !log.settings.is_off) {
            log.tally().count(access, log.replica.now(), Instant::now());
            log.has_work.notify_one();
        }
    }

    /// Records that the values of those of `keys` that are Secrets were sent by `route`.
    pub fn read<'a>(&self, sender: &Sender, keys: impl IntoIterator<Item = &'a Key>, route: &str) {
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
            self.record(sender, AccessVerb::Read, secret, route);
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

/// The sender of an access that is no request of the API. A node's own actor would be rejected once its session has ended.
pub fn user(name: &str, credential: Option<&str>) -> Sender {
    let actor = Actor::User {
        user: name.into(),
        groups: Vec::new(),
        impersonator: None,
        client: Text::default(),
        address: Text::default(),
    };
    Sender::new(actor, credential)
}

/// As the node's kubelet would be named.
pub fn node(name: &str) -> Sender {
    user(&format!("system:node:{name}"), None)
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
