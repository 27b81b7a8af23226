//! Whether anybody has collected the recovery key, which a new cluster's first server creates on its own disk.
//!
//! The absence of the file proves nothing, because the disk may be gone. So the record names the member that has the file, and only that
//! member clears it, when it sees the file go. A record without custody is of a key that was collected, or that no server has claimed.

use super::key_file::{self, Content};
use super::{RecoveryKey, key};
use serde::{Deserialize, Serialize};
use std::path::Path;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase")]
pub enum Custody {
    OnServer(Holder),
    /// The file was on this server, and nobody saw it being moved.
    Missing {
        server: String,
    },
    /// The key has opened a recovery, so it has outlived a cluster.
    Opened,
}

/// The member that has the key's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The member's id, which a replacement of the same name does not get.
    pub id: u64,
    pub server: String,
    pub file: String,
    /// A file beside it. If both go, the directory was lost or unmounted.
    pub witness: String,
}

impl Custody {
    /// What the member `own_id` records next. `claim`: that member, if it has the file now.
    pub(super) fn next(
        current: Option<Self>,
        public_key: &str,
        own_id: u64,
        claim: Option<Holder>,
        is_member: impl Fn(u64) -> bool,
    ) -> Option<Self> {
        let claim = claim.map(Self::OnServer);
        match current {
            Some(Self::Opened) => current,
            Some(Self::OnServer(holder)) if holder.id == own_id => {
                claim.or_else(|| holder.look(public_key))
            }
            Some(Self::OnServer(ref holder)) if is_member(holder.id) => current,
            Some(Self::OnServer(holder)) => claim.or(Some(holder.missing())),
            Some(Self::Missing { .. }) | None => claim.or(current),
        }
    }

    /// Whether no member will see the file go, so that only a proof of the key or a new key helps.
    pub(super) fn needs_proof(&self, is_member: impl Fn(u64) -> bool) -> bool {
        match self {
            Self::OnServer(holder) => !is_member(holder.id),
            Self::Missing { .. } => true,
            Self::Opened => false,
        }
    }

    /// The custody in a recovered cluster, whose members are other servers.
    pub(super) fn inherited(self) -> Self {
        match self {
            Self::OnServer(holder) => holder.missing(),
            Self::Missing { .. } | Self::Opened => self,
        }
    }
}

impl Holder {
    /// This server as the holder, if it has the key beside `ca_file`. An unreadable file counts if the public half beside it is that key's.
    pub(super) fn claim(ca_file: &Path, public_key: &str, id: u64, server: &str) -> Option<Self> {
        let file = ca_file.with_file_name(RecoveryKey::FILE);
        let public_file = ca_file.with_file_name(RecoveryKey::PUBLIC_FILE);
        let has_key = match key_file::read(&file, public_key) {
            Content::Key => true,
            Content::Unreadable => text_file::read_to_string(&public_file)
                .is_ok_and(|text| key::validate(&text).is_ok_and(|it| it == public_key)),
            Content::Other | Content::Absent => false,
        };
        if !has_key {
            return None;
        }

        // A lost directory is refilled with the CA from other servers, which do not have the public file.
        let witness = if public_file.exists() {
            public_file.as_path()
        } else {
            ca_file
        };
        Some(Self {
            id,
            server: server.to_owned(),
            file: file.display().to_string(),
            witness: witness.display().to_string(),
        })
    }

    /// Reads the recorded paths, because the server may have been restarted with another directory. None: the file was moved.
    fn look(self, public_key: &str) -> Option<Custody> {
        match key_file::read(Path::new(&self.file), public_key) {
            Content::Key | Content::Unreadable => Some(Custody::OnServer(self)),
            Content::Other => Some(self.missing()),
            Content::Absent => match Path::new(&self.witness).try_exists() {
                Ok(true) => None,
                Ok(false) => Some(self.missing()),
                Err(_) => Some(Custody::OnServer(self)),
            },
        }
    }

    fn missing(self) -> Custody {
        Custody::Missing {
            server: self.server,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// A member's id, `missing`, `opened`, or `-` for none. The members are 1 and 2.
    fn custody(text: &str, pki: &Path) -> Option<Custody> {
        let server = "first".to_owned();
        match text {
            "-" => None,
            "opened" => Some(Custody::Opened),
            "missing" => Some(Custody::Missing { server }),
            id => Some(Custody::OnServer(Holder {
                id: id.parse().unwrap(),
                server,
                file: pki.join(RecoveryKey::FILE).display().to_string(),
                witness: pki.join(RecoveryKey::PUBLIC_FILE).display().to_string(),
            })),
        }
    }

    #[test]
    fn only_the_holder_clears_the_record_and_only_if_the_file_was_moved() {
        let (key, other) = (RecoveryKey::generate(), RecoveryKey::generate());
        // The record; what has happened to the file of member 1; what that member records.
        let rows = [
            ("-", "present", "1"),
            ("-", "moved", "-"),
            ("-", "another key", "-"),
            ("-", "unreadable", "1"),
            ("1", "present", "1"),
            ("1", "moved", "-"),
            ("1", "unreadable", "1"),
            ("1", "dangling link", "1"),
            ("1", "emptied", "missing"),
            ("1", "another key", "missing"),
            ("1", "directory lost", "missing"),
            ("2", "present", "2"),
            ("2", "moved", "2"),
            ("3", "present", "1"),
            ("3", "moved", "missing"),
            ("missing", "present", "1"),
            ("missing", "moved", "missing"),
            ("opened", "present", "opened"),
        ];
        for (before, event, expected) in rows {
            let pki = tempfile::tempdir().unwrap();
            let (pki, public_key) = (pki.path(), key.public_key());
            let file = pki.join(RecoveryKey::FILE);
            fs::write(pki.join(RecoveryKey::PUBLIC_FILE), &public_key).unwrap();
            match event {
                "present" => fs::write(&file, key.to_file()).unwrap(),
                "another key" => fs::write(&file, other.to_file()).unwrap(),
                "emptied" => fs::write(&file, "").unwrap(),
                "unreadable" => fs::create_dir(&file).unwrap(),
                "dangling link" => std::os::unix::fs::symlink("unmounted/key", &file).unwrap(),
                "directory lost" => fs::remove_dir_all(pki).unwrap(),
                _ => assert_eq!(event, "moved"),
            }

            let claim = Holder::claim(&pki.join("ca.crt"), &public_key, 1, "first");
            let next = Custody::next(custody(before, pki), &public_key, 1, claim, |id| id <= 2);

            assert_eq!(next, custody(expected, pki), "{before}, {event}");
        }
    }
}
