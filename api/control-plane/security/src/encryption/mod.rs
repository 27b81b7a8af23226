//! The server's part of Secrets at rest: it keeps its keyring in step with the log, and serves enabling, rotation and shredding.
//!
//! `apiserver::secrets` has the formats. A keyring goes from server to server, and never through the log.

mod generations;
mod keeper;
mod peers;
mod reseal;
mod routes;
mod shred;

pub use generations::mark_new_cluster;

use crate::config::EncryptionConfig;
use crate::kms::KmsClient;
use apiserver::Routes;
use apiserver::registry::Registry;
use apiserver::secrets::records::State;
use apiserver::secrets::{KeyWrapper, Wrappers};
use eventstore::{Actor, Cause, Key};
use keeper::Keeper;
use replica::{Replica, Request};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

/// Between two looks at the state: while a cluster or a member starts, and afterwards.
const STARTUP_INTERVAL: Duration = Duration::from_millis(50);
const INTERVAL: Duration = Duration::from_secs(1);
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// The wrapping keys that a configuration names.
pub fn wrappers(config: &EncryptionConfig) -> Result<Wrappers, String> {
    let key_file = config.key_file.clone();
    Ok(Wrappers {
        key_file: key_file.map(|file| Arc::new(file) as Arc<dyn KeyWrapper>),
        kms: config.kms_endpoint.as_deref().map(kms).transpose()?,
    })
}

fn kms(endpoint: &str) -> Result<Arc<dyn KeyWrapper>, String> {
    Ok(Arc::new(KmsClient::new(endpoint, KmsClient::TIMEOUT)?))
}

/// Loads the keyring before any client is served. A missing key does not stop the start, because the server still votes.
pub async fn start(
    config: &EncryptionConfig,
    registry: &Registry,
    background: &mut Vec<AbortHandle>,
) -> Result<Box<dyn Routes>, String> {
    if let Some(file) = config.key_file.as_ref().filter(|file| file.exists()) {
        file.ids()?;
    }
    let keeper = Arc::new(Keeper::new(registry, config.clone(), wrappers(config)?));
    keeper.load().await;
    peers::listen(&keeper);
    background.push(tasks::spawn("secret-encryption", run(keeper.clone())));
    Ok(Box::new(routes::EncryptionRoutes(keeper)))
}

async fn run(keeper: Arc<Keeper>) {
    let replica = &keeper.replica;
    // The term in which this server, as the leader, has found every Secret sealed.
    let mut sealed_in = None;
    let mut kms_fault = None;
    let mut file_checked = Instant::now();
    loop {
        let (view, status) = (replica.view(), replica.node().status());
        // A joining server has its snapshot before it knows the members that it could ask for the keyring.
        if status.members.is_empty() {
            sleep(STARTUP_INTERVAL).await;
            continue;
        }
        let state = State::of(&view);
        let mut result = keeper.follow().await;
        if file_checked.elapsed() >= FILE_CHECK_INTERVAL {
            result = result.and(keeper.repair_file().await);
            if status.leads() && result.is_ok() {
                let followed =
                    generations::follow_kms(&keeper, &state, Instant::now() + STEP_TIMEOUT).await;
                let fault = followed.err().map(|error| error.message);
                if let Some(error) = fault.as_ref().filter(|_| fault != kms_fault) {
                    tracing::warn!(
                        error,
                        "failed to rotate to the KMS's new key; keep the old one"
                    );
                }
                kms_fault = fault;
            }
            file_checked = Instant::now();
        }
        let deadline = Instant::now() + STEP_TIMEOUT;
        match &state {
            State::Starting if status.leads() => {
                result = generations::create_first(&keeper, deadline).await;
            }
            State::On(_) if status.leads() && result.is_ok() && sealed_in != Some(status.term) => {
                match reseal::all(&keeper, &request(replica), deadline).await {
                    Ok(_) => sealed_in = Some(status.term),
                    Err(error) => {
                        let error = error.message;
                        tracing::warn!(error, "failed to encrypt the existing Secrets; retrying");
                    }
                }
            }
            State::Off | State::Starting | State::On(_) => {}
        }
        let is_starting =
            state == State::Starting || view.get(&Key::namespace_object("default")).is_none();
        let pause = if is_starting && result.is_ok() {
            STARTUP_INTERVAL
        } else {
            INTERVAL
        };
        keeper.report(result);
        replica.tick(pause).await;
    }
}

/// A request in this server's own name.
fn request(replica: &Replica) -> Request {
    let name = replica.name().into();
    replica.request(Actor::Server { name }, Cause::default())
}
