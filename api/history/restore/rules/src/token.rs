//! The token of a dry run: the revision that it read, and a fingerprint of each write's key and action.
//!
//! The revision stands for every object's last edit. The token needs no signature, because it can only limit what its sender may do anyway.

use std::collections::BTreeSet;
use std::fmt;

use eventstore::{Digest, Key};
use past::Read;
use protocol::RestoreRequest;
use types::error::StatusError;

use crate::step::Action;

const FINGERPRINT_BYTES: usize = 6;
const FINGERPRINT_DIGITS: usize = 2 * FINGERPRINT_BYTES;
/// More would not fit into a request. A token then has only its revision, which still stops a write over any later edit.
const MAX_WRITES: usize = 200_000;
const ALL_WRITES: &str = "*";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// `since` is the revision that the run returns to, so that a token confirms no restore to another moment.
    pub fn of(since: u64, key: &Key, action: Action) -> Self {
        let Digest(digest) = Digest::of(&[
            &since.to_be_bytes(),
            key.to_string().as_bytes(),
            &[action as u8],
        ]);
        let bytes = digest.into_iter().take(FINGERPRINT_BYTES);
        Self(bytes.fold(0, |number, byte| (number << 8) | u64::from(byte)))
    }

    fn parse(digits: &[u8]) -> Option<Self> {
        let text = str::from_utf8(digits).ok()?;
        let number = u64::from_str_radix(text, 16).ok()?;
        (digits.len() == FINGERPRINT_DIGITS).then_some(Self(number))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Token {
    pub revision: u64,
    /// None if they are too many.
    writes: Option<BTreeSet<Fingerprint>>,
}

impl Token {
    pub fn new(revision: u64, writes: BTreeSet<Fingerprint>) -> Self {
        Self {
            revision,
            writes: (writes.len() <= MAX_WRITES).then_some(writes),
        }
    }

    /// Fails with 400 if the request's token is malformed.
    pub fn of(request: &RestoreRequest) -> Read<Option<Self>> {
        let invalid = || StatusError::bad_request("confirmation is not the token of a dry run");
        let text = request.confirmation.as_deref();
        text.map(|it| Self::parse(it).ok_or_else(invalid))
            .transpose()
    }

    pub fn has(&self, write: Fingerprint) -> bool {
        self.writes.as_ref().is_none_or(|it| it.contains(&write))
    }

    fn parse(text: &str) -> Option<Self> {
        let (revision, digits) = text.split_once('.')?;
        let writes = if digits == ALL_WRITES {
            None
        } else {
            let each = digits.as_bytes().chunks(FINGERPRINT_DIGITS);
            Some(each.map(Fingerprint::parse).collect::<Option<_>>()?)
        };

        Some(Self {
            revision: revision.parse().ok()?,
            writes,
        })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.", self.revision)?;
        let Some(writes) = &self.writes else {
            return f.write_str(ALL_WRITES);
        };

        writes
            .iter()
            .try_for_each(|Fingerprint(number)| write!(f, "{number:0FINGERPRINT_DIGITS$x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_of_any_size_is_read_back_and_fits_into_a_request() {
        let other = Fingerprint(1 << 40);
        for (count, allows_others) in [(0, false), (MAX_WRITES, false), (MAX_WRITES + 1, true)] {
            let token = Token::new(7, (0..count as u64).map(Fingerprint).collect());
            let text = token.to_string();

            assert!(text.len() < 5 << 19, "{count}: {}", text.len());
            assert_eq!(token.has(other), allows_others, "{count}");
            assert!(Token::parse(&text) == Some(token), "{count}");
        }
    }

    #[test]
    fn a_damaged_token_is_refused() {
        for text in [
            "",
            "7",
            "x.",
            "7.00000000001",
            "7.00000000000g",
            "7.äääääää",
        ] {
            assert_eq!(Token::parse(text), None, "{text}");
        }
    }
}
