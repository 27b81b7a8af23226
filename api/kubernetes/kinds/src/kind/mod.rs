//! What a kind is: a [`Resource`] with its versions, [`Strategy`] and [`Conversion`], and [`Kind`], the handle to one version of it.

mod alias;
pub(crate) mod column;
mod conversion;
mod custom_conversion;
mod handle;
mod hooks;
mod resource;
mod row;
mod strategy;
mod subresource;
mod webhook;

pub use crate::claim::{Claim, Want};
pub use alias::Alias;
pub use column::Column;
pub use conversion::Conversion;
pub use handle::{Kind, ResourceError};
pub use hooks::Hooks;
pub use resource::{ALL_VERBS, NameRule, Nature, Propagation, Resource, Version};
pub use resource::{in_group, split_group};
pub use row::{KindRow, VirtualKind};
pub use strategy::{Context, DefaultStrategy, Strategy, keep_all_but, keep_all_but_status};
pub use subresource::Subresource;
pub use webhook::{
    ClientConfig, ConversionWebhook, Conversions, WebhookAddress, WebhookCall, WebhookCaller,
};

/// The result of a check over an object.
pub type Checked<T> = Result<T, types::error::StatusError>;
