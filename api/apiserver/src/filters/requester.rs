//! Gives admission the request's user, the authorizers and the audit annotations.

use super::authorization;
use crate::state::ApiState;
use kinds::access::{Access, Decision, Requester, User};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The annotations of one request's audit event.
pub(crate) type Annotations = Arc<Mutex<BTreeMap<String, String>>>;

pub(crate) struct ApiRequester {
    pub api: Arc<ApiState>,
    pub user: User,
    pub annotations: Annotations,
}

impl Requester for ApiRequester {
    fn user(&self) -> &User {
        &self.user
    }

    fn decide(&self, user: &User, access: &Access) -> Decision {
        authorization::decide_now(&self.api, user, access)
    }

    fn annotate(&self, key: &str, value: String) {
        let annotations = self.annotations.lock();
        let mut annotations = annotations.unwrap_or_else(PoisonError::into_inner);
        annotations.insert(key.to_owned(), value);
    }
}
