//! Tags, by which an agent says which versions it holds. They follow from the content, because a cluster whose disks were rolled back
//! gives the same revisions to other changes.

use agent_protocol::proto;
use eventstore::{Digest, Object};

/// The hash is salted, so it tells nothing about a Secret.
pub(super) fn of_stored(object: &Object) -> u64 {
    shortened(object.hash) ^ object.revision()
}

/// For a message that has only a part of an object, so that other changes keep its tag.
pub(super) fn tagged(mut part: proto::Object) -> proto::Object {
    if let Some(json) = &part.json {
        let resource = part.resource.as_bytes();
        let namespace = part.namespace.as_bytes();
        part.tag = shortened(Digest::of(&[
            resource,
            namespace,
            part.name.as_bytes(),
            json,
        ]));
    }
    part
}

fn shortened(digest: Digest) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| digest.0[at]))
}
