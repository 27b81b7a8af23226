//! The memory that requests in flight may hold on one server, shared by user.

use bytes::Bytes;
use shares::{Pool, Share};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use types::access::User;
use types::error::StatusError;

/// The bodies of requests, and of responses that their clients have not read yet.
const MAX_BODY_BYTES: usize = 256 << 20;
/// The weight of decoded objects. A request has several copies of its object.
const MAX_WEIGHT: usize = 128 << 20;
/// A lighter request is bounded by its seat alone.
const LIGHT_WEIGHT: usize = 256 << 10;

pub(crate) struct ServerMemory {
    bodies: Pool,
    decoded: Pool,
}

/// One request's part of it.
pub(crate) struct RequestMemory {
    server: Arc<ServerMemory>,
    holder: String,
    decoded: Mutex<Option<Share>>,
}

/// A body that counts against its user's share until its last byte is dropped.
struct Counted {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ServerMemory {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            bodies: Pool::new(MAX_BODY_BYTES),
            decoded: Pool::new(MAX_WEIGHT),
        })
    }

    pub fn for_request(self: &Arc<Self>, user: Option<&User>) -> Arc<RequestMemory> {
        Arc::new(RequestMemory {
            server: self.clone(),
            holder: user.map_or("", User::share_holder).to_owned(),
            decoded: Mutex::default(),
        })
    }
}

impl RequestMemory {
    /// For the request's body, which grows it as it arrives.
    pub fn body_share(&self) -> Share {
        self.server.bodies.empty_share(&self.holder)
    }

    /// Counts a response's body. The answer to a write that took effect is never refused.
    pub fn count_response(&self, body: &mut Bytes, may_refuse: bool) -> Result<(), StatusError> {
        // Stored objects and cached documents are in memory anyway.
        if body.is_unique() {
            let share = if may_refuse {
                self.server
                    .bodies
                    .try_take(&self.holder, body.len())
                    .ok_or_else(exhausted)?
            } else {
                self.server.bodies.force(&self.holder, body.len())
            };
            *body = counted(std::mem::take(body), share);
        }
        Ok(())
    }

    /// Waits for the weight that the request is estimated to decode.
    pub async fn reserve(&self, weight: usize, patience: Duration) -> Result<(), StatusError> {
        if weight > LIGHT_WEIGHT {
            let share =
                tokio::time::timeout(patience, self.server.decoded.take(&self.holder, weight))
                    .await;
            *self.decoded.lock().unwrap_or_else(PoisonError::into_inner) =
                Some(share.map_err(|_| exhausted())?);
        }
        Ok(())
    }

    /// Corrects an estimate that was too low. It does not wait, because the memory is in use meanwhile.
    pub fn hold(&self, weight: usize) -> Result<(), StatusError> {
        let mut share = self.decoded.lock().unwrap_or_else(PoisonError::into_inner);
        let empty = || self.server.decoded.empty_share(&self.holder);
        if weight <= LIGHT_WEIGHT || share.get_or_insert_with(empty).try_grow_to(weight) {
            Ok(())
        } else {
            Err(exhausted())
        }
    }
}

pub(crate) fn counted(bytes: Bytes, share: Share) -> Bytes {
    Bytes::from_owner(Counted {
        bytes,
        _share: share,
    })
}

pub(crate) fn exhausted() -> StatusError {
    let message = "Too many requests, please try again later: this user's requests hold its share of the server's memory";
    StatusError::too_many_requests(message, 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    #[tokio::test(start_paused = true)]
    async fn one_users_requests_leave_room_for_another() {
        let server = ServerMemory::new();
        let [first, second, other] = ["a", "a", "b"].map(|name| {
            server.for_request(Some(&User {
                name: name.into(),
                ..User::default()
            }))
        });
        let patience = Duration::from_secs(1);
        first.reserve(MAX_WEIGHT / 2, patience).await.unwrap();
        assert_eq!(
            second.reserve(1 << 20, patience).await.unwrap_err().code,
            429
        );
        second.reserve(LIGHT_WEIGHT, patience).await.unwrap();
        other.reserve(MAX_WEIGHT / 4, patience).await.unwrap();
        drop(first);
        second.hold(1 << 20).unwrap();

        let mut unread = Bytes::from(vec![0; MAX_BODY_BYTES / 2]);
        let respond = |request: &RequestMemory| {
            request
                .count_response(&mut vec![0; 1 << 20].into(), true)
                .is_ok()
        };
        second.count_response(&mut unread, true).unwrap();
        assert_eq!((respond(&second), respond(&other)), (false, true));
        drop(unread);
        assert!(respond(&second));
    }
}
