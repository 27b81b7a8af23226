//! Looks at `recovery.key` beside a server's CA certificate, only to tell which key it has.

use super::RecoveryKey;
use std::io::ErrorKind;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The private half of the key in question.
    Key,
    /// Another key, or no key.
    Other,
    Absent,
    Unreadable,
}

pub(super) fn read(file: &Path, public_key: &str) -> Content {
    match text_file::read_to_string(file) {
        Ok(text) if RecoveryKey::parse(&text).is_ok_and(|it| it.public_key() == public_key) => {
            Content::Key
        }
        Ok(_) => Content::Other,
        Err(error) if error.kind() == ErrorKind::InvalidData => Content::Other,
        // A link's target may be on a disk that is not mounted.
        Err(error) if error.kind() == ErrorKind::NotFound && !file.is_symlink() => Content::Absent,
        Err(_) => Content::Unreadable,
    }
}
