//! Forwards proposals to the leader in batches, over one lane for each term, so that a dead leader delays nothing sent to the next.
//!
//! The leader answers as soon as a batch is queued; the outcome comes back through the log. A message carries its term and a sequence
//! number and is read at most once, because a proposal that was reported as not taken must not be executed from a duplicate.

use crate::Replica;
use crate::propose::SendFailure;
use crate::queue::{QueueLimits, SendError};
use bytes::Bytes;
use eventstore::{Entry, Proposal, decode, decode_shared, encode, encode_large};
use raft::{Node, NodeId};
use seams::{NetworkError, Peer, Refusal, RefusalCode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The peer RPC that forwards a batch of proposals to the leader, with a [`MessageId`].
pub const METHOD_PROPOSE_ONCE: &str = "propose.once";

/// Messages in flight to one leader: few, so that proposals form batches, but more than one, so that the link is never idle.
const MESSAGES_IN_FLIGHT_MAX: usize = 2;
/// The size limit of a batch. A single proposal may exceed it.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The deduplication window: senders, and sequence numbers per sender. Both are far above the number in flight.
const SENDERS_MAX: usize = 64;
const DEDUP_WINDOW: u64 = 1_024;
/// The timeout of one message, besides the time for its bytes. The leader answers as soon as it is queued. After the timeout, the proposals
/// are resent under the same ids.
pub const FORWARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Cheap to clone; its lanes end with the last clone.
#[derive(Clone)]
pub(crate) struct Forward {
    node: Node,
    limits: QueueLimits,
    bytes: Arc<Semaphore>,
    /// One lane per term and leader. Using a later term closes the lanes of earlier ones.
    lanes: Arc<Mutex<Lanes>>,
    /// A random id of this run of the server.
    incarnation: u64,
    seen: Arc<Mutex<SeenMessages>>,
}

type Lanes = BTreeMap<(u64, NodeId), mpsc::Sender<Waiting>>;

/// Identifies a forwarded batch, for deduplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageId {
    /// The only term in which the leader may accept the message.
    pub term: u64,
    /// A random id that the sender chose at startup.
    pub incarnation: u64,
    /// The sequence number within the sender's lane.
    pub number: u64,
}

/// The sequence numbers seen in one term, by sender, with the most recent sender last.
#[derive(Default)]
struct SeenMessages {
    term: u64,
    senders: VecDeque<(u64, BTreeSet<u64>)>,
}

impl SeenMessages {
    /// Records a message. Returns false if it is a duplicate, or too old to tell.
    fn is_first(&mut self, id: MessageId) -> bool {
        if id.term != self.term {
            *self = Self {
                term: id.term,
                ..Self::default()
            };
        }
        let known = self
            .senders
            .iter()
            .position(|(incarnation, _)| *incarnation == id.incarnation);
        let known = known.and_then(|at| self.senders.remove(at));
        let (_, mut numbers) = known.unwrap_or_default();
        let newest = numbers.last().copied().unwrap_or_default();
        let is_first = id.number + DEDUP_WINDOW > newest && numbers.insert(id.number);
        if numbers.len() as u64 > DEDUP_WINDOW {
            numbers.pop_first();
        }
        self.senders.push_back((id.incarnation, numbers));
        if self.senders.len() > SENDERS_MAX {
            // That sender stopped long ago, because a cluster has few servers.
            self.senders.pop_front();
        }
        is_first
    }
}

struct Waiting {
    to: Peer,
    encoded: Bytes,
    reply: oneshot::Sender<Result<(), SendFailure>>,
    _bytes: OwnedSemaphorePermit,
}

/// What the leader did with one proposal of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardResult {
    Queued,
    /// Not queued: the queue is full.
    Busy,
    /// Not queued: disk space is low, as the text explains.
    NoSpace(String),
    /// Not queued: the receiver is not the leader.
    NotLeader,
    /// The proposal may have been queued.
    Unknown,
}

impl From<Result<(), SendError>> for ForwardResult {
    fn from(result: Result<(), SendError>) -> Self {
        match result {
            Ok(()) => Self::Queued,
            Err(SendError::Full) => Self::Busy,
            Err(SendError::NoSpace(why)) => Self::NoSpace(why.to_string()),
            Err(SendError::NotLeader) => Self::NotLeader,
            Err(SendError::Unknown) => Self::Unknown,
        }
    }
}

impl From<ForwardResult> for Result<(), SendFailure> {
    fn from(results: ForwardResult) -> Self {
        match results {
            ForwardResult::Queued => Ok(()),
            ForwardResult::Busy => Err(SendFailure::Busy),
            ForwardResult::NoSpace(why) => Err(SendFailure::NoSpace(why)),
            ForwardResult::NotLeader => Err(SendFailure::NoLeader),
            ForwardResult::Unknown => Err(SendFailure::Lost),
        }
    }
}

impl Forward {
    pub fn new(node: Node, limits: QueueLimits, incarnation: u64) -> Self {
        Self {
            node,
            limits,
            bytes: Arc::new(Semaphore::new(limits.bytes)),
            lanes: Arc::default(),
            incarnation,
            seen: Arc::default(),
        }
    }

    fn is_first(&self, id: MessageId) -> bool {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.is_first(id)
    }

    /// Sends an encoded proposal to the leader of this term. Returns only if the send has failed, because the caller reads the
    /// outcome of a queued proposal from the log.
    pub async fn send(&self, term: u64, to: &Peer, encoded: Bytes) -> Result<(), SendFailure> {
        let permit = self
            .bytes
            .clone()
            .try_acquire_many_owned(encoded.len() as u32);
        let permit = permit.map_err(|_| SendFailure::Busy)?;
        let (reply, replied) = oneshot::channel();
        let waiting = Waiting {
            to: to.clone(),
            encoded,
            reply,
            _bytes: permit,
        };
        self.lane(term, to.id)
            .try_send(waiting)
            .map_err(|_| SendFailure::Busy)?;
        replied.await.unwrap_or(Err(SendFailure::Lost))?;
        std::future::pending().await
    }

    fn lane(&self, term: u64, to: NodeId) -> mpsc::Sender<Waiting> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        let begin = || {
            let (sender, receiver) = mpsc::channel(self.limits.proposals);
            let first = MessageId {
                term,
                incarnation: self.incarnation,
                number: 1,
            };
            let task = run_lane(self.node.clone(), receiver, first);
            tokio::spawn(tasks::finite("proposal-forwarder", task));
            sender
        };
        let lane = lanes.entry((term, to)).or_insert_with(begin).clone();
        // The removed lanes still send their queued proposals, and then end.
        lanes.retain(|(of, _), _| *of >= term);
        lane
    }
}

async fn run_lane(node: Node, mut receiver: mpsc::Receiver<Waiting>, mut id: MessageId) {
    let in_flight = Arc::new(Semaphore::new(MESSAGES_IN_FLIGHT_MAX));
    let mut held: Option<Waiting> = None;
    loop {
        let Ok(permit) = in_flight.clone().acquire_owned().await else {
            return;
        };
        let Some(first) = (match held.take() {
            Some(waiting) => Some(waiting),
            None => receiver.recv().await,
        }) else {
            return;
        };
        let mut bytes = first.encoded.len();
        let mut group = vec![first];
        while let Ok(next) = receiver.try_recv() {
            bytes += next.encoded.len();
            if group.len() >= Entry::MAX_PROPOSALS || bytes > MESSAGE_BYTES_MAX {
                held = Some(next);
                break;
            }
            group.push(next);
        }
        // Skip proposals whose callers have stopped waiting.
        group.retain(|waiting| !waiting.reply.is_closed());
        let Some(to) = group.first().map(|waiting| waiting.to.clone()) else {
            continue;
        };
        let caller = node.clone();
        let this = id;
        id.number += 1;
        tokio::spawn(async move {
            let encoded = group
                .iter()
                .map(|waiting| waiting.encoded.clone())
                .collect();
            let results = send_batch(&caller, &to, this, encoded).await;
            for (waiting, results) in group.into_iter().zip(results) {
                // The caller may have its outcome from the log already.
                let _ = waiting.reply.send(results);
            }
            drop(permit);
        });
    }
}

/// Returns for each proposal, in order, whether the leader has queued it.
async fn send_batch(
    node: &Node,
    to: &Peer,
    id: MessageId,
    proposals: Vec<Bytes>,
) -> Vec<Result<(), SendFailure>> {
    let count = proposals.len();
    let len: usize = proposals.iter().map(Bytes::len).sum();
    let timeout = FORWARD_TIMEOUT + raft::transfer_time(len);
    let message = encode_large(&(id, &proposals), len).into();

    match node.call(to, METHOD_PROPOSE_ONCE, message, timeout).await {
        Ok(answer) => match decode::<Vec<ForwardResult>>(&answer) {
            Ok(results) if results.len() == count => results.into_iter().map(Into::into).collect(),
            Ok(_) | Err(_) => (0..count).map(|_| Err(SendFailure::Lost)).collect(),
        },
        Err(error) => (0..count).map(|_| Err(failure(error.clone()))).collect(),
    }
}

fn failure(error: NetworkError) -> SendFailure {
    match error {
        NetworkError::Refused {
            code: RefusalCode::Unavailable,
            ..
        } => SendFailure::NoLeader,
        NetworkError::Refused { .. }
        | NetworkError::Unreachable { .. }
        | NetworkError::TimedOut { .. } => SendFailure::Lost,
    }
}

/// The leader's handler of the forwarding RPC. It checks each proposal's size and encoding first, so that every log entry can be applied.
impl Replica {
    pub fn forwarded(&self, body: &[u8]) -> Result<Bytes, Refusal> {
        let (id, proposals): (MessageId, Vec<Bytes>) =
            decode(body).map_err(|error| invalid(error.to_string()))?;
        if proposals.len() > Entry::MAX_PROPOSALS {
            let (count, limit) = (proposals.len(), Entry::MAX_PROPOSALS);
            return Err(invalid(format!(
                "the message has {count} proposals, over the limit of {limit}"
            )));
        }

        let led = self.node().term_and_leader();
        if !led.is_some_and(|(term, leader)| term == id.term && leader.id == self.node().id()) {
            return Err(Refusal::new(
                RefusalCode::Unavailable,
                "this server is not the leader",
            ));
        }

        let proposals: Vec<(Proposal, Bytes)> = proposals
            .into_iter()
            .map(|encoded| Ok((decode_proposal(&encoded)?, encoded)))
            .collect::<Result<_, Refusal>>()?;
        if !self.forward().is_first(id) {
            // A duplicate. The sender has the first reply, or will retry.
            return Err(Refusal::new(
                RefusalCode::Failed,
                "the message is a duplicate",
            ));
        }

        let results: Vec<ForwardResult> = proposals
            .into_iter()
            .map(|(proposal, encoded)| self.queue().push(&proposal, encoded, None).into())
            .collect();
        Ok(encode(&results).into())
    }
}

fn decode_proposal(encoded: &Bytes) -> Result<Proposal, Refusal> {
    if encoded.len() > Proposal::MAX_BYTES {
        let (len, limit) = (encoded.len(), Proposal::MAX_BYTES);
        return Err(invalid(format!(
            "the proposal is {len} bytes, over the limit of {limit}"
        )));
    }
    decode_shared(encoded).map_err(|error| invalid(error.to_string()))
}

fn invalid(why: String) -> Refusal {
    Refusal::new(RefusalCode::Invalid, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_accepted_once_per_term() {
        let mut seen = SeenMessages::default();
        let last = 2 * DEDUP_WINDOW;
        // (term, sender, sequence number, whether it is accepted)
        for (term, incarnation, number, first) in [
            (1, 7, 1, true),
            (1, 7, 1, false),
            (1, 7, 3, true),
            (1, 7, 2, true),
            (1, 7, 2, false),
            (1, 8, 2, true),
            (1, 7, last, true),
            // Outside the deduplication window.
            (1, 7, last - DEDUP_WINDOW, false),
            (1, 7, last - DEDUP_WINDOW + 1, true),
            (1, 7, last, false),
            (2, 7, 1, true),
            (2, 7, 1, false),
        ] {
            let id = MessageId {
                term,
                incarnation,
                number,
            };
            assert_eq!(seen.is_first(id), first, "{id:?}");
        }
        for incarnation in 0..1_000 {
            for number in 1..10 {
                let id = MessageId {
                    term: 2,
                    incarnation,
                    number,
                };
                seen.is_first(id);
            }
        }
        assert_eq!(seen.senders.len(), SENDERS_MAX);
    }
}
