//! Serves the streams that a server opens. A log stream is a task with its own flow-control credit, so a slow reader delays only itself.
//! Exec, attach, port-forward and proxy use a `tunnel`, which has its own gRPC call.

mod log_source;
mod tunnel;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_protocol::stream_pools::StreamPools;
use bytes::Bytes;
use chrono::TimeDelta;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::task::AbortOnDropHandle;

use crate::node::monitoring::Monitor;
use crate::pods::worker::{NodeContext, View};
use crate::proto::{Logs, StreamData, TunnelRequest};
use crate::runtime::logs::{self, LogOptions};
use crate::runtime::observed::State;
use crate::session::StreamCommand;
use crate::session::dial::Uplink;

/// Chunks between a log's reader and its stream.
const CHUNK_QUEUE: usize = 4;

/// The open streams of a session.
pub struct Streams {
    context: Arc<NodeContext>,
    monitor: Arc<Monitor>,
    out: mpsc::Sender<StreamData>,
    open: BTreeMap<u64, (JoinHandle<()>, Option<Arc<Semaphore>>)>,
    uplink: Option<Uplink>,
    /// They outlive the session, so that an exec survives a reconnect.
    tunnels: JoinSet<()>,
    pools: StreamPools,
}

/// What the client is told instead of a stream: Kubernetes' text and HTTP code.
#[derive(Debug, Clone, PartialEq, Eq)]
struct StreamError {
    code: u32,
    message: String,
}

impl StreamError {
    fn new(code: u32, message: String) -> Self {
        StreamError { code, message }
    }
}

impl Streams {
    pub fn new(
        context: Arc<NodeContext>,
        monitor: Arc<Monitor>,
        out: mpsc::Sender<StreamData>,
    ) -> Self {
        Streams {
            context,
            monitor,
            out,
            open: BTreeMap::new(),
            uplink: None,
            tunnels: JoinSet::new(),
            pools: StreamPools::of_node(),
        }
    }

    pub fn handle(&mut self, command: StreamCommand) {
        match command {
            StreamCommand::Connected(uplink) => self.uplink = Some(uplink),
            StreamCommand::Tunnel { id, request } => self.open_tunnel(id, request),
            StreamCommand::Open {
                id,
                credit_bytes,
                logs,
            } => self.open(id, credit_bytes, logs),
            StreamCommand::Credit { id, bytes } => {
                if let Some((_, Some(credit))) = self.open.get(&id) {
                    let room = Semaphore::MAX_PERMITS.saturating_sub(credit.available_permits());
                    credit.add_permits(bytes.min(room as u64) as usize);
                }
            }
            StreamCommand::Close { id } => {
                if let Some((task, _)) = self.open.remove(&id) {
                    task.abort();
                }
            }
            StreamCommand::CloseAll => {
                for (task, _) in std::mem::take(&mut self.open).into_values() {
                    task.abort();
                }
            }
        }
    }

    fn open_tunnel(&mut self, id: u64, request: TunnelRequest) {
        let Some(uplink) = self.uplink.clone() else {
            return;
        };
        while self.tunnels.try_join_next().is_some() {}
        let (context, out) = (self.context.clone(), self.out.clone());
        let monitor = self.monitor.clone();
        let share = self.pools.tunnel(&request);
        self.tunnels.spawn(async move {
            let outcome = match share {
                Ok(_share) => tunnel::serve(&context, monitor, &uplink, id, request).await,
                Err(message) => Err(StreamError::new(429, message)),
            };
            if outcome.is_err() {
                let _ = out.send(last_message(id, outcome)).await;
            }
        });
    }

    fn open(&mut self, id: u64, credit_bytes: u64, logs: Logs) {
        self.open.retain(|_, (task, _)| !task.is_finished());
        let (context, out) = (self.context.clone(), self.out.clone());
        let share = self.pools.log(&logs.holder);
        let credit = (credit_bytes > 0).then(|| Arc::new(Semaphore::new(credit_bytes as usize)));
        let granted = credit.clone();
        let task = tokio::spawn(async move {
            let outcome = match share {
                Ok(_share) => send_logs(&context, id, logs, granted, &out).await,
                Err(message) => Err(StreamError::new(429, message)),
            };
            // Where the session has ended nobody waits for it.
            let _ = out.send(last_message(id, outcome)).await;
        });
        self.open.insert(id, (task, credit));
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        self.handle(StreamCommand::CloseAll);
    }
}

fn last_message(id: u64, outcome: Result<(), StreamError>) -> StreamData {
    let refused = outcome.err();
    StreamData {
        id,
        end: true,
        error_code: refused.as_ref().map_or(0, |refused| refused.code),
        error: refused.map(|refused| refused.message),
        ..Default::default()
    }
}

async fn send_logs(
    context: &Arc<NodeContext>,
    id: u64,
    mut asked: Logs,
    credit: Option<Arc<Semaphore>>,
    out: &mpsc::Sender<StreamData>,
) -> Result<(), StreamError> {
    let (attempt, path) = log_file(context, &mut asked)?;
    let wanted = wanted(context, &asked)?;
    let (sink, mut chunks) = mpsc::channel::<Bytes>(CHUNK_QUEUE);
    // A stream's task takes its reader along.
    let reader = {
        let (context, asked) = (context.clone(), asked.clone());
        AbortOnDropHandle::new(tokio::spawn(async move {
            let alive = || runs(&context, &asked, attempt);
            logs::read(&path, &wanted, alive, sink).await
        }))
    };
    while let Some(mut chunk) = chunks.recv().await {
        while !chunk.is_empty() {
            let piece = match &credit {
                None => chunk.split_to(chunk.len()),
                Some(credit) => {
                    // At least one byte's worth, then as much as there is.
                    let Ok(first) = credit.acquire().await else {
                        return Ok(());
                    };
                    first.forget();
                    let more = credit.available_permits().min(chunk.len() - 1);
                    let more = match credit.try_acquire_many(more as u32) {
                        Ok(permits) => {
                            permits.forget();
                            more
                        }
                        Err(_) => 0,
                    };
                    chunk.split_to(more + 1)
                }
            };
            if out
                .send(StreamData {
                    id,
                    data: piece.to_vec(),
                    ..Default::default()
                })
                .await
                .is_err()
            {
                return Ok(());
            }
        }
    }
    match reader.await {
        Ok(Err(error)) => Err(StreamError {
            code: 500,
            message: format!("failed to read the log: {error}"),
        }),
        _ => Ok(()),
    }
}

/// The attempt that a request means, and its file.
fn log_file(
    context: &NodeContext,
    asked: &mut Logs,
) -> Result<(u32, std::path::PathBuf), StreamError> {
    let names_run = !asked.run_uid.is_empty();
    if names_run {
        asked.uid.clone_from(&asked.run_uid);
    }
    let file = |root, attempt| {
        logs::file(
            &logs::pod_dir(root, &asked.namespace, &asked.pod, &asked.uid),
            &asked.container,
            attempt,
        )
    };
    if names_run {
        // A mirror pod's annotation names the uid, and users can write that.
        let is_plain = asked
            .uid
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '-');
        let mut files = [&context.logs_dir, &context.kept_logs_dir]
            .into_iter()
            .map(|root| file(root, asked.run_attempt));
        let found = files
            .find(|path| is_plain && path.exists())
            .map(|path| (asked.run_attempt, path));
        return found.ok_or_else(|| StreamError::new(404, format!("the node has no log of run {} of container {:?} in pod {:?}: it never started, or its log is no longer kept", asked.run_attempt, asked.container, asked.pod)));
    }
    let view = view(context, &asked.uid).ok_or_else(|| {
        StreamError::new(404, format!("pod \"{}\" not found on this node", asked.pod))
    })?;
    let attempt = log_source::attempt(&view.status, &view.observed, asked)
        .map_err(|message| StreamError::new(400, message))?;
    Ok((attempt, file(&context.logs_dir, attempt)))
}

fn view(context: &NodeContext, uid: &str) -> Option<Arc<View>> {
    context
        .views
        .lock()
        .expect("no holder of this lock can panic: it only moves values")
        .get(uid)
        .cloned()
}

/// Whether the attempt may still write.
fn runs(context: &NodeContext, asked: &Logs, attempt: u32) -> bool {
    view(context, &asked.uid).is_some_and(|view| {
        view.observed.containers.iter().any(|container| {
            container.name == asked.container
                && container.attempt == attempt
                && container.state == State::Running
        })
    })
}

fn wanted(context: &NodeContext, asked: &Logs) -> Result<LogOptions, StreamError> {
    let number = |value: Option<i64>| value.map(|value| value.max(0) as u64);
    let since = match (&asked.since_time, asked.since_seconds) {
        (Some(time), _) => Some(time.parse().map_err(|_| StreamError {
            code: 400,
            message: format!("sinceTime: {time:?} is not an RFC 3339 time"),
        })?),
        (None, Some(seconds)) => {
            Some(context.now() - TimeDelta::seconds(seconds.clamp(0, 1 << 32)))
        }
        (None, None) => None,
    };
    Ok(LogOptions {
        follow: asked.follow,
        tail_lines: number(asked.tail_lines),
        since,
        timestamps: asked.timestamps,
        limit_bytes: number(asked.limit_bytes),
    })
}
