//! Tells the listener that a request without a client certificate has authenticated, so that it can lift its limits.

use std::sync::Arc;
use types::access::User;

/// A request extension. The router calls it before it reads the body, unless the user is anonymous.
#[derive(Clone)]
pub struct OnAuthenticated(pub Arc<dyn Fn(&User) + Send + Sync>);

impl OnAuthenticated {
    pub(crate) fn notify(extensions: &http::Extensions, user: Option<&User>) {
        if let (Some(Self(callback)), Some(user)) = (extensions.get::<Self>(), user)
            && !user.is_in("system:unauthenticated")
        {
            callback(user);
        }
    }
}
