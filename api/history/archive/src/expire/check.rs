//! Verifies a base before the history that it replaces is deleted.
//!
//! No digest covers a base's objects, so they are compared with the previous base and the hashes in the events between the two.
//! Unlike `verify`, this needs no database, and so no space on a server's disk.

use crate::chain::read_page;
use crate::locate::envelopes;
use crate::{Archive, ArchiveError, BaseFiles, Chain, Chains};
use eventstore::{Digest, Key, LEASES, Stamps, VERSION_RETENTION};
use std::collections::BTreeMap;

type Versions = BTreeMap<Key, (Stamps, Digest)>;

/// If no events lead up to the base, as after a gap, only its checksums can be checked.
pub(super) async fn base(
    archive: &Archive,
    chains: &Chains,
    base: &BaseFiles,
) -> Result<(), ArchiveError> {
    let (found, revision) = (versions(archive, base).await?, base.revision());
    let Some(whole) = chains.leading_to(base) else {
        return Ok(());
    };
    let mut earlier = chains.whole_bases();
    earlier.retain(|it| (whole.first()..revision).contains(&it.revision()));
    let chain = Chain::from(chains.cluster, earlier.pop().cloned(), &whole.segments);
    let (expected, digest) = fold(archive, &chain, revision).await?;
    let left_out = &chain.without() | &base.without;
    // Either side may lack renewals that the other has, and a hash does not tell what two versions differ in.
    let renewals_expire = base.head.beginning.level >= VERSION_RETENTION;
    let differs = |key: &&Key| match (found.get(*key), expected.get(*key)) {
        _ if left_out.contains(&key.resource) => false,
        (Some((found, _)), Some((expected, _)))
            if renewals_expire && key.resource == LEASES && found.revision != expected.revision =>
        {
            found.uid != expected.uid
        }
        (found, expected) => found != expected,
    };
    let what = match found.keys().chain(expected.keys()).find(differs) {
        Some(key) => key.to_string(),
        None if digest != base.head.beginning.digest => "their digests".to_owned(),
        None => return Ok(()),
    };
    Err(ArchiveError::Refused(format!(
        "the base at revision {revision} and the history before it differ in {what}"
    )))
}

async fn versions(archive: &Archive, base: &BaseFiles) -> Result<Versions, ArchiveError> {
    let mut versions = Versions::new();
    for page in &base.pages {
        let objects = read_page(archive, page).await?.objects.into_iter();
        versions.extend(objects.map(|object| (object.key, (object.stamps, object.hash))));
    }
    Ok(versions)
}

/// The versions and the digest of a chain at revision `last`.
async fn fold(
    archive: &Archive,
    chain: &Chain,
    last: u64,
) -> Result<(Versions, Digest), ArchiveError> {
    let (mut state, mut reached) = match &chain.base {
        Some(base) => (versions(archive, base).await?, base.revision()),
        None => (Versions::new(), 0),
    };
    let of_base = chain.base.as_ref().map(|base| base.head.beginning.digest);
    let mut end = of_base.unwrap_or_default();
    for (file, head) in &chain.segments {
        if head.first > last {
            break;
        }
        for (event, digest) in envelopes(archive, file).await? {
            if event.last <= reached || event.last > last {
                continue;
            }
            (reached, end) = (event.last, digest);
            for change in event.happened.changes() {
                let stamps = Stamps {
                    uid: change.uid,
                    revision: change.revision,
                    created: change.created,
                    deletion: change.deletion,
                };
                match change.hash {
                    Some(hash) => state.insert(change.key.clone(), (stamps, hash)),
                    None => state.remove(&change.key),
                };
            }
        }
    }
    Ok((state, end))
}
