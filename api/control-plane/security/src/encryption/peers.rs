//! The calls between servers: fetching a keyring, offering one, and asking a member about its keys.

use super::keeper::Keeper;
use apiserver::secrets::Keyring;
use apiserver::secrets::records::State;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use protocol::MemberKeys;
use seams::{ByteStream, Handler, NetworkError, Peer, PeerIdentity, Refusal, RefusalCode};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Returns the keyring's file, or nothing.
const METHOD_FETCH: &str = "keyring";
/// Takes a keyring's file, and returns once its generations are on disk.
const METHOD_OFFER: &str = "keyring-offer";
/// Takes a revision (eight bytes, little endian), follows the log up to it, and returns [`MemberKeys`] as JSON.
const METHOD_KEYS: &str = "keyring-status";
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Weak, because Raft's node keeps the handler, and the keeper keeps the node.
struct Calls(Weak<Keeper>);

pub(super) fn listen(keeper: &Arc<Keeper>) {
    let calls = Arc::new(Calls(Arc::downgrade(keeper)));
    for method in [METHOD_FETCH, METHOD_OFFER, METHOD_KEYS] {
        keeper.replica.node().handle(method, calls.clone());
    }
}

#[async_trait]
impl Handler for Calls {
    async fn call(&self, _: &PeerIdentity, method: &str, body: Bytes) -> Result<Bytes, Refusal> {
        let stopped = || Refusal::new(RefusalCode::Unavailable, "this server has stopped");
        let (keeper, method) = (self.0.upgrade().ok_or_else(stopped)?, method.to_owned());
        // It may wait for the disk or a KMS, which Raft's messages must not.
        let answered = tokio::spawn(async move { answer(&keeper, &method, &body).await }).await;
        let answered = answered.unwrap_or_else(|error| Err(error.to_string()));
        answered.map_err(|error| Refusal::new(RefusalCode::Failed, error))
    }

    async fn stream(
        &self,
        _: &PeerIdentity,
        method: &str,
        _: Bytes,
    ) -> Result<ByteStream, Refusal> {
        Err(Refusal::new(RefusalCode::UnknownMethod, method))
    }
}

async fn answer(keeper: &Keeper, method: &str, body: &[u8]) -> Result<Bytes, String> {
    match method {
        METHOD_FETCH => Ok(keeper.file()?.unwrap_or_default().into()),
        METHOD_OFFER => keeper.accept(body).await.map(|()| Bytes::new()),
        _ => {
            let revision = body.try_into().map_err(|_| "expected a revision")?;
            let keys = own_keys(keeper, u64::from_le_bytes(revision)).await;
            let json = serde_json::to_vec(&keys).map_err(|error| error.to_string())?;
            Ok(json.into())
        }
    }
}

async fn own_keys(keeper: &Keeper, revision: u64) -> MemberKeys {
    let deadline = Instant::now() + CALL_TIMEOUT;
    let usable = async {
        let view = keeper.replica.not_older_than(revision, deadline).await;
        let view = view.map_err(|_| format!("it has not applied revision {revision} yet"))?;
        keeper.follow().await?;
        if let State::On(active) = State::of(&view) {
            let wrapper = keeper.wrappers.get(active.provider)?;
            wrapper.unwrap(&active.wrapped).await?;
        }
        Ok::<(), String>(())
    };
    let error = usable.await.err();
    let provider = keeper.wrappers.preferred();
    let newest = async { keeper.wrappers.get(provider)?.key_id().await }.await;
    let keyring = keeper.secrets.keyring();
    let header = keyring.as_deref().map(Keyring::header);
    MemberKeys {
        name: keeper.replica.name().to_owned(),
        revision: header.map_or(0, |header| header.revision),
        key_in_use: header.map(|header| header.active.wrapped.key_id.clone()),
        newest_provider: newest.is_ok().then(|| provider.into()),
        newest_key: newest.clone().ok(),
        no_newest_key: newest.err(),
        error,
    }
}

/// One member's answer.
pub(super) struct Answer {
    pub name: String,
    pub is_voter: bool,
    pub result: Result<Bytes, String>,
}

/// Asks every member, learners and this server included.
async fn ask_all(keeper: &Keeper, method: &'static str, body: Bytes) -> Vec<Answer> {
    let (status, body) = (keeper.replica.node().status(), &body);
    let own_id = status.id;
    let asks = status.members.iter().map(|member| async move {
        let result = if member.peer.id == own_id {
            answer(keeper, method, body).await
        } else {
            ask(keeper, &member.peer, method, body.clone(), CALL_TIMEOUT).await
        };
        Answer {
            name: member.peer.name.clone(),
            is_voter: member.voter,
            result,
        }
    });
    join_all(Vec::from_iter(asks)).await
}

async fn ask(
    keeper: &Keeper,
    peer: &Peer,
    method: &'static str,
    body: Bytes,
    limit: Duration,
) -> Result<Bytes, String> {
    let answered = keeper.replica.node().call(peer, method, body, limit).await;
    answered.map_err(|error| match error {
        NetworkError::Refused { message, .. } => message,
        other => other.to_string(),
    })
}

/// Has every member follow the log up to `revision`, and returns what each has then.
pub(super) async fn keys_of_all(keeper: &Keeper, revision: u64) -> Vec<MemberKeys> {
    let body = Bytes::copy_from_slice(&revision.to_le_bytes());
    let answers = ask_all(keeper, METHOD_KEYS, body).await.into_iter();
    let keys = |Answer { name, result, .. }| {
        let parse = |json: Bytes| serde_json::from_slice(&json).map_err(|error| error.to_string());
        result.and_then(parse).unwrap_or_else(|error| MemberKeys {
            name,
            error: Some(error),
            ..MemberKeys::default()
        })
    };
    answers.map(keys).collect()
}

pub(super) async fn offer_to_all(keeper: &Keeper, keyring: &Keyring) -> Vec<Answer> {
    let file = keyring.to_file(&*keeper.replica.seams().entropy);
    ask_all(keeper, METHOD_OFFER, file.into()).await
}

/// The keyring of the first other member that has this generation.
pub(super) async fn fetch(keeper: &Keeper, generation: u64) -> Result<Keyring, String> {
    // Old entries may name members that are gone, and lack those that have the keyring.
    let next_step = if keeper.replica.has_caught_up() {
        "; restore the cluster from a backup"
    } else {
        " so far; this server is still catching up with the log, and will ask again"
    };
    let mut why = format!("no other member has the keyring{next_step}");

    let status = keeper.replica.node().status();
    let mut is_locked = false;
    for member in &status.members {
        let peer = &member.peer;
        if peer.id == status.id {
            continue;
        }
        match ask(keeper, peer, METHOD_FETCH, Bytes::new(), FETCH_TIMEOUT).await {
            Ok(file) if file.is_empty() => {}
            Ok(file) => match Keyring::read(&file, &keeper.wrappers).await {
                Ok(keyring) if keyring.has(generation) => return Ok(keyring),
                Ok(_) => {}
                Err(error) => (why, is_locked) = (error, true),
            },
            Err(_) if is_locked => {}
            Err(error) => why = format!("failed to get the keyring of {}: {error}", peer.name),
        }
    }
    Err(why)
}
