//! Tells the scheduler about a pod that is placed on a node without it, by a client's Binding or by `spec.nodeName` at creation.
//!
//! The proposal also rewrites the node's hidden key, which the scheduler's binds expect unchanged. A bind that was decided earlier is
//! then rejected and decided again, so that it cannot overcommit the node.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::NODE_BINDS;
use eventstore::{Body, Change, Key, Mutation};
use kinds::kind::Checked;
use serde_json::{Map, Value};
use types::json::text;

pub(super) struct NodeBinds;

impl Plugin for NodeBinds {
    fn handles(&self, request: &Attributes) -> bool {
        let by_scheduler = request.origin == Origin::Controller && request.subresource == "binding";
        &*request.key.resource == "pods" && request.verb != Verb::Delete && !by_scheduler
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        _: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        let node = text(&object["spec"]["nodeName"]);
        if !node.is_empty()
            && request
                .old
                .is_none_or(|old| old["spec"]["nodeName"] != node)
        {
            effects.changes.push(Change {
                key: Key::new(NODE_BINDS, "", node),
                what: Mutation::Put {
                    body: Body::of_claim(node, &Map::new()),
                    delete_grace_s: None,
                },
            });
        }
        Ok(())
    }
}
