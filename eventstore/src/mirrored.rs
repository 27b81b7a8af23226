//! The author of a change that a mirror has copied from another cluster, as far as it is known.

use crate::{Actor, Text};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Frozen: format 1. A text that is not known is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirrored {
    pub certainty: Certainty,
    /// Whether it is a part of Kubernetes: a built-in controller, the scheduler, a kubelet or the API server.
    pub is_component: bool,
    pub user: Text,
    pub groups: Vec<Text>,
    pub impersonator: Option<Text>,
    /// The User-Agent, or else the field manager.
    pub client: Text,
    pub address: Text,
    /// The `resourceVersion` of the change in the source.
    pub source_version: Text,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Certainty {
    #[default]
    Unknown,
    /// From an audit record of the same name and time, a field manager, or an owner's deletion.
    Inferred,
    /// From an audit record of this very version.
    Exact,
}

impl Actor {
    /// The name of the user, controller, node or server. Empty if a mirror does not know it.
    pub fn name(&self) -> &Text {
        match self {
            Self::User { user: name, .. }
            | Self::Reconciler { name, .. }
            | Self::Agent { node: name, .. }
            | Self::Server { name } => name,
            Self::Mirrored(author) if author.is_component && author.user.is_empty() => {
                &author.client
            }
            Self::Mirrored(author) => &author.user,
        }
    }

    pub fn impersonator(&self) -> Option<&Text> {
        match self {
            Self::User { impersonator, .. } => impersonator.as_ref(),
            Self::Mirrored(author) => author.impersonator.as_ref(),
            Self::Reconciler { .. } | Self::Agent { .. } | Self::Server { .. } => None,
        }
    }

    /// Whether it is a client of this cluster, or of a mirror's source.
    pub fn is_user(&self) -> bool {
        match self {
            Self::User { .. } => true,
            Self::Mirrored(author) => !author.is_component,
            Self::Reconciler { .. } | Self::Agent { .. } | Self::Server { .. } => false,
        }
    }

    /// Turns a source's client into a `User`, for the rules that classify changes. The certainty is lost, so it is not for display.
    pub fn as_local(&self) -> Cow<'_, Self> {
        match self {
            Self::Mirrored(author) if !author.is_component => {
                let Mirrored {
                    user,
                    groups,
                    impersonator,
                    client,
                    address,
                    ..
                } = Mirrored::clone(author);
                Cow::Owned(Self::User {
                    user,
                    groups,
                    impersonator,
                    client,
                    address,
                })
            }
            _ => Cow::Borrowed(self),
        }
    }
}
