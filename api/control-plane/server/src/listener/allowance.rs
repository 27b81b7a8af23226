//! The limits of a connection without a client certificate, which a request leaves behind by authenticating, as with a bearer token.
//!
//! HTTP/2's settings are sent before the first request and cannot tell the two kinds of client apart. So they suit a user, and this
//! file bounds what the other requests may hold. The first request that authenticates also moves the connection to the users' pool.

use super::slots::{Pool, SlotHandle};
use apiserver::request::OnAuthenticated;
use http::{Request, StatusCode, header};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The URL and headers of a request without credentials.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// For the requests that have not authenticated: 32 without credentials, or 128 whose tokens are being checked.
const PENDING_BYTES_MAX: usize = 32 * HEAD_BYTES_MAX;
const TOKEN_REQUEST_BYTES_MIN: usize = 4 << 10;
/// A response that the client does not read stays in memory. So after this many bytes for requests that did not authenticate, the
/// client is asked to reconnect, and after twice as many its requests are refused.
const RESPONSE_BYTES_MAX: usize = 512 << 10;
const RESPONSE_BYTES_MIN: usize = 512;

pub(super) struct Allowance {
    pending: Arc<Semaphore>,
    response_bytes: AtomicUsize,
    used_up: CancellationToken,
    has_user: AtomicBool,
    slot: SlotHandle,
    users: Pool,
}

/// One request's share of the allowance.
pub(super) struct Pass {
    allowance: Arc<Allowance>,
    /// None once the request has authenticated.
    permit: Mutex<Option<OwnedSemaphorePermit>>,
}

impl Allowance {
    pub fn new(slot: SlotHandle, users: Pool) -> Arc<Self> {
        Arc::new(Self {
            pending: Arc::new(Semaphore::new(PENDING_BYTES_MAX)),
            response_bytes: AtomicUsize::new(0),
            used_up: CancellationToken::new(),
            has_user: AtomicBool::new(false),
            slot,
            users,
        })
    }

    /// A refusal must be sent without a body, so that it holds no memory.
    pub fn admit<B>(self: &Arc<Self>, request: &mut Request<B>) -> Result<Arc<Pass>, StatusCode> {
        let (uri, headers) = (request.uri(), request.headers());
        let fields = headers.iter();
        let fields = fields.map(|(name, value)| name.as_str().len() + value.len());
        let head = uri.path().len() + uri.query().map_or(0, str::len) + fields.sum::<usize>();
        let least = if headers.contains_key(header::AUTHORIZATION) {
            TOKEN_REQUEST_BYTES_MIN
        } else if head <= HEAD_BYTES_MAX || self.has_user.load(Relaxed) {
            HEAD_BYTES_MAX
        } else {
            return Err(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
        };
        let cost = u32::try_from(head.max(least)).unwrap_or(u32::MAX);
        let permit = self.pending.clone().try_acquire_many_owned(cost).ok();
        let permit = permit.filter(|_| self.response_bytes.load(Relaxed) < 2 * RESPONSE_BYTES_MAX);
        let pass = Arc::new(Pass {
            permit: Mutex::new(Some(permit.ok_or(StatusCode::TOO_MANY_REQUESTS)?)),
            allowance: self.clone(),
        });
        let own = pass.clone();
        let callback = OnAuthenticated(Arc::new(move |user| own.authenticate(&user.name)));
        request.extensions_mut().insert(callback);
        Ok(pass)
    }

    /// Resolves when the client should be asked to reconnect.
    pub fn used_up(&self) -> WaitForCancellationFutureOwned {
        self.used_up.clone().cancelled_owned()
    }
}

impl Pass {
    fn authenticate(&self, user: &str) {
        *self.permit.lock().unwrap_or_else(PoisonError::into_inner) = None;
        let allowance = &self.allowance;
        if !allowance.has_user.swap(true, Relaxed) {
            allowance.slot.move_to(&allowance.users, user.to_owned());
        }
    }

    pub fn is_authenticated(&self) -> bool {
        let permit = self.permit.lock();
        permit.unwrap_or_else(PoisonError::into_inner).is_none()
    }

    /// Counts the response to a request that did not authenticate.
    pub fn charge(&self, body_bytes: usize) {
        let (allowance, bytes) = (&self.allowance, body_bytes.max(RESPONSE_BYTES_MIN));
        if allowance.response_bytes.fetch_add(bytes, Relaxed) + bytes >= RESPONSE_BYTES_MAX {
            allowance.used_up.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use apiserver::request::User;
    use futures::FutureExt;

    fn request(token: bool, padding: usize) -> Request<()> {
        let request = Request::get(format!("/?{}", "a".repeat(padding)));
        let request = if token {
            request.header(header::AUTHORIZATION, "Bearer a")
        } else {
            request
        };
        request.body(()).unwrap()
    }

    fn authenticate(request: &Request<()>) {
        request.extensions().get::<OnAuthenticated>().unwrap().0(&User::default());
    }

    #[test]
    fn only_authenticated_requests_leave_the_allowance() {
        // Has a token, bytes of URL, authenticates; how many of 1,000 are in flight at once, and the refusal.
        for (token, padding, authenticates, expected) in [
            (false, 0, false, (32, Some(429))),
            (false, 17 << 10, false, (0, Some(431))),
            (true, 0, false, (128, Some(429))),
            (true, 60_000, false, (8, Some(429))),
            (true, 60_000, true, (1_000, None)),
        ] {
            let slot = Pool::new(1).take(String::new());
            let allowance = Allowance::new(slot.handle(), Pool::new(1));
            let (mut passes, mut refusal) = (Vec::new(), None);
            for _ in 0..1_000 {
                let mut request = request(token, padding);
                match allowance.admit(&mut request) {
                    Ok(pass) => passes.push(pass),
                    Err(code) => refusal = Some(code.as_u16()),
                }
                if authenticates {
                    authenticate(&request);
                }
            }
            assert_eq!((passes.len(), refusal), expected, "{token} {padding}");
        }
    }

    #[test]
    fn an_authenticated_connection_moves_to_the_users_pool() {
        let (anonymous, users) = (Pool::new(1), Pool::new(1));
        let slot = anonymous.take(String::new());
        let mut request = request(true, 0);
        let allowance = Allowance::new(slot.handle(), users.clone());
        let pass = allowance.admit(&mut request).unwrap();
        assert!(!pass.is_authenticated());
        authenticate(&request);
        assert!(pass.is_authenticated());
        let _stranger = anonymous.take(String::new());
        assert!(slot.evicted().now_or_never().is_none());
        let _user = users.take(String::new());
        assert!(slot.evicted().now_or_never().is_some());
    }

    #[test]
    fn unauthenticated_responses_use_up_a_connection() {
        let slot = Pool::new(1).take(String::new());
        let allowance = Allowance::new(slot.handle(), Pool::new(1));
        for is_used_up in [false, true, true, true] {
            let pass = allowance.admit(&mut request(false, 0)).unwrap();
            pass.charge(RESPONSE_BYTES_MAX / 2);
            assert_eq!(allowance.used_up().now_or_never().is_some(), is_used_up);
        }
        assert!(allowance.admit(&mut request(true, 0)).is_err());
    }
}
