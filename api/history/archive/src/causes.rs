//! Finds the cause of an object store's error, which object_store's own text often leaves out.

use std::error::Error;

use object_store::RetryError;

/// A part of the URL at which a cloud machine's credentials are requested, wherever `AWS_METADATA_ENDPOINT` leads.
const METADATA_TOKEN: &str = "/latest/api/token";
/// rustls's texts. Its typed error is wrapped in `io::Error`s, which leave it out of the chain of sources.
const INVALID_CERTIFICATE: &str = "invalid peer certificate";
const UNKNOWN_CA: &str = "invalid peer certificate: UnknownIssuer";

fn chain(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    let first: &(dyn Error + 'static) = error;
    std::iter::successors(Some(first), |&error| error.source())
}

/// The error, each cause that it does not repeat, and the next step if that is known.
pub(crate) fn describe(error: &object_store::Error) -> String {
    let mut text = error.to_string();
    for cause in chain(error).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }

    if text.contains(METADATA_TOKEN) {
        text += ". No credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (and AWS_REGION, or AWS_ENDPOINT for a \
                 self-hosted store), or install the AWS CLI and set AWS_PROFILE";
    } else if text.contains(UNKNOWN_CA) {
        text += ". The certificate is from an unknown CA: add that CA to this machine's trusted certificates, or to the file that \
                 SSL_CERT_FILE names";
    }
    text
}

/// The status of the last response, if there was one.
fn http_status(error: &object_store::Error) -> Option<u16> {
    let request = chain(error).find_map(|cause| cause.downcast_ref::<RetryError>())?;
    Some(request.status()?.as_u16())
}

/// The store lacks the operation, or a setting has turned it off.
pub(crate) fn is_not_implemented(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotImplemented { .. }) || http_status(error) == Some(501)
}

/// Whether a new client might succeed, because it gets new credentials and reads the key files and the CAs again.
pub(crate) fn needs_new_client(error: &object_store::Error) -> bool {
    // An expired token and a deleted service account key are answered with 400.
    if matches!(http_status(error), Some(400 | 401 | 403)) {
        return true;
    }

    let mut texts = chain(error).map(ToString::to_string);
    texts.any(|text| text.contains(INVALID_CERTIFICATE) || text.contains(METADATA_TOKEN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[derive(Debug, thiserror::Error)]
    #[error("error sending request")]
    struct Sending(#[source] io::Error);

    #[test]
    fn each_cause_is_named_once() {
        let error = object_store::Error::Generic {
            store: "S3",
            source: Box::new(Sending(io::Error::other("connection refused"))),
        };

        assert_eq!(
            describe(&error),
            "Generic S3 error: error sending request: connection refused"
        );
        assert!(!needs_new_client(&error));
    }
}
