//! The flags that answer a restore's questions: `--keep` and `--revert`.

use anyhow::{Result, bail};
use protocol::{Key, RestoreRequest};

use super::targets;
use crate::input;
use crate::rest::Client;

const USER: &str = "user=";

#[derive(Default, clap::Args)]
#[group(id = "answers")]
pub struct Flags {
    /// Keep the present version of this object, of a whole kind, or of what this user changed; may be repeated
    #[arg(long, value_name = "KIND[/NAME]|user=NAME")]
    keep: Vec<String>,
    /// Give this object, or what this user changed, its earlier version, despite a conflict or a program's change. For an object, also
    /// despite harm, live state, a newer volume or a finalizer; may be repeated
    #[arg(long, value_name = "KIND/NAME|user=NAME")]
    revert: Vec<String>,
}

impl Flags {
    pub async fn add_to(&self, client: &Client, request: &mut RestoreRequest) -> Result<()> {
        let namespace = request.namespace.clone();
        for word in &self.keep {
            match Subject::of(client, word, namespace.as_deref()).await? {
                Subject::User(user) => request.keep_users.push(user),
                Subject::Object(key) => request.keep.push(key),
                Subject::Kind(kind) => request.exclude.push(kind),
            }
        }
        for word in &self.revert {
            match Subject::of(client, word, namespace.as_deref()).await? {
                Subject::User(user) => request.revert_users.push(user),
                Subject::Object(key) => request.revert.push(key),
                Subject::Kind(_) => bail!(
                    "--revert takes one object as KIND/NAME, or {USER}NAME, and '{word}' is a whole kind"
                ),
            }
        }
        Ok(())
    }
}

enum Subject {
    User(String),
    Object(Key),
    Kind(protocol::RestoreTarget),
}

impl Subject {
    /// `namespace` is for an object that names none.
    async fn of(client: &Client, word: &str, namespace: Option<&str>) -> Result<Self> {
        if let Some(user) = word.strip_prefix(USER) {
            return Ok(Self::User(user.to_owned()));
        }
        let has_namespace = input::object::split(word).is_ok_and(|(_, own, _)| own.is_some());
        let (mut target, namespace) =
            targets::resolve(client, word, namespace.filter(|_| !has_namespace)).await?;
        Ok(match target.name.take() {
            None => Self::Kind(target),
            Some(name) => Self::Object(Key {
                resource: target.resource,
                namespace: namespace.unwrap_or_default(),
                name,
            }),
        })
    }
}
