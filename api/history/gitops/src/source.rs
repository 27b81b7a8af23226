//! What a manager syncs from: a revision of a repository, a chart or an artifact.

use protocol::shell_quote;

/// The digits of a commit's hash that are shown.
const SHORT_HASH: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceKind {
    Git,
    Chart,
    /// An OCI artifact or a bucket.
    Artifact,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub kind: SourceKind,
    /// Without credentials. Empty if it is not known.
    pub repository: String,
    /// The folder, or the chart's name.
    pub path: String,
    /// A commit's hash, a version or a digest.
    pub revision: String,
    /// The revision of the sync before, from the same repository.
    pub previous: Option<String>,
}

impl Source {
    pub(crate) fn new(kind: SourceKind, url: &str, path: &str, revision: &str) -> Self {
        let path = path.trim_start_matches("./").trim_matches('/');
        Self {
            kind,
            repository: without_credentials(url),
            path: if path == "." { "" } else { path }.to_owned(),
            revision: revision.to_owned(),
            previous: None,
        }
    }

    /// False for a branch's name, which a sync that was started by hand may have at first.
    pub(crate) fn is_resolved(&self) -> bool {
        match self.kind {
            SourceKind::Git => is_hash(&self.revision),
            SourceKind::Chart | SourceKind::Artifact => !self.revision.is_empty(),
        }
    }

    /// Whether the sync before had another revision.
    pub fn has_moved(&self) -> bool {
        self.previous
            .as_ref()
            .is_some_and(|it| *it != self.revision)
    }

    /// Whether its revision is this version, or a hash that begins with these digits.
    pub fn has_revision(&self, asked: &str) -> bool {
        if is_hash(&self.revision) {
            return !asked.is_empty() && self.revision.starts_with(&asked.to_ascii_lowercase());
        }
        self.revision == asked
    }

    /// Lists the commits that the sync brought. A tool records only the branch's head, which may be a later commit than the guilty one.
    pub fn command(&self) -> Option<String> {
        // Only hashes are printed, because anybody who can edit a manager chooses these texts.
        if self.kind != SourceKind::Git || !is_hash(&self.revision) {
            return None;
        }

        let new = short(&self.revision);
        let range = match self.previous.as_deref().filter(|it| is_hash(it)) {
            Some(old) if old == self.revision => return None,
            Some(old) => format!("{}..{new}", short(old)),
            None => new.to_owned(),
        };
        if self.path.is_empty() {
            return Some(format!("git log {range}"));
        }
        Some(format!("git log {range} -- {}", shell_quote(&self.path)))
    }
}

/// SHA-1 or SHA-256.
fn is_hash(revision: &str) -> bool {
    [40, 64].contains(&revision.len()) && revision.bytes().all(|it| it.is_ascii_hexdigit())
}

pub(crate) fn short(revision: &str) -> &str {
    if is_hash(revision) {
        return &revision[..SHORT_HASH];
    }
    revision
}

/// No URL parser is used, because a password with a slash or a `#` is not valid in a URL, and is a secret all the same.
fn without_credentials(url: &str) -> String {
    let (scheme, rest) = match url.split_once("://") {
        Some((scheme, rest))
            if scheme
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'+') =>
        {
            (&url[..scheme.len() + "://".len()], rest)
        }
        _ => ("", url),
    };

    let place = match rest.rsplit_once('@') {
        Some(("git", _)) | None => rest,
        // The `@` may be in a query, whose other values may be secret too.
        Some((user, _)) if user.contains('/') && user.contains('?') => "",
        Some((_, place)) => place,
    };
    let place = place.split(['?', '#']).next().unwrap_or_default();
    format!("{scheme}{place}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_credential_stays_in_a_url() {
        let rows = [
            ("https://example.com/a.git", "https://example.com/a.git"),
            ("https://ann:pw@example.com/a", "https://example.com/a"),
            ("https://token@example.com/a", "https://example.com/a"),
            ("https://ann:p/w#@x@example.com/a", "https://example.com/a"),
            ("https://example.com/a?token=pw", "https://example.com/a"),
            ("https://example.com/a?u=a@b&token=pw", "https://"),
            ("ssh://git@example.com/a", "ssh://git@example.com/a"),
            ("git@example.com:a/b.git", "git@example.com:a/b.git"),
            ("ann:pw@example.com:a/b.git", "example.com:a/b.git"),
        ];
        for (url, expected) in rows {
            assert_eq!(without_credentials(url), expected);
        }
    }

    #[test]
    fn a_command_has_only_hashes_and_a_quoted_path() {
        let (old, new) = ("a".repeat(40), "b".repeat(40));
        let rows = [
            (
                Some(&*old),
                &*new,
                "./shop/",
                Some("git log aaaaaaaaaaaa..bbbbbbbbbbbb -- shop"),
            ),
            (None, &new, ".", Some("git log bbbbbbbbbbbb")),
            (
                Some("--output=x"),
                &new,
                "a; b",
                Some("git log bbbbbbbbbbbb -- 'a; b'"),
            ),
            (Some(&new), &new, "shop", None),
            (Some(&old), "$(reboot)", "shop", None),
        ];
        for (previous, revision, path, expected) in rows {
            let mut source = Source::new(SourceKind::Git, "", path, revision);
            source.previous = previous.map(str::to_owned);
            assert_eq!(source.command().as_deref(), expected);
        }
    }
}
