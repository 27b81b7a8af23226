//! Why a step that sets up a pod or a container did not succeed, and whether that deserves a warning.

use crate::env::EnvError;
use crate::session::objects::Missing;
use crate::storage::volumes::VolumeError;

#[derive(Debug)]
pub struct SetupError {
    pub message: String,
    /// The server is about to send what is missing. The pod's status says so, but it gets no Event.
    pub waits_for_server: bool,
    /// If set, retrying on this node is useless, and a pod that has not started fails with this reason.
    pub rejection: Option<&'static str>,
}

impl SetupError {
    /// Puts `context` before the message.
    pub fn context(mut self, context: &str) -> Self {
        self.message = format!("{context}: {}", self.message);
        self
    }
}

impl From<String> for SetupError {
    fn from(message: String) -> Self {
        Self {
            message,
            waits_for_server: false,
            rejection: None,
        }
    }
}

impl From<Missing> for SetupError {
    fn from(missing: Missing) -> Self {
        Self {
            message: missing.to_string(),
            waits_for_server: matches!(missing, Missing::NotYet(..)),
            rejection: None,
        }
    }
}

impl From<EnvError> for SetupError {
    fn from(error: EnvError) -> Self {
        match error {
            EnvError::Missing(missing) => missing.into(),
            other => other.to_string().into(),
        }
    }
}

impl From<VolumeError> for SetupError {
    fn from(error: VolumeError) -> Self {
        match error {
            VolumeError::Missing(missing) => missing.into(),
            VolumeError::Downward(error) => error.into(),
            other => other.to_string().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_follows_the_type_and_not_the_text() {
        let not_yet = || Missing::NotYet("secret", "s".to_owned());
        for (error, waits) in [
            (VolumeError::Missing(not_yet()), true),
            (VolumeError::Downward(not_yet().into()), true),
            (Missing::NotFound("secret", "s".to_owned()).into(), false),
            (VolumeError::Invalid(not_yet().to_string()), false),
        ] {
            let message = format!("step: {error}");
            let found = SetupError::from(error).context("step");
            assert_eq!((found.message, found.waits_for_server), (message, waits));
        }
    }
}
