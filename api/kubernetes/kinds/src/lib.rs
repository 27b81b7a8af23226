//! Kinds as data, and the engines that read that data. Pure: JSON values in, JSON values out; time and randomness come in `Context`.
//!
//! `kind/` defines a resource with its versions, strategy and conversion, `resources/` has the built-in ones, and `catalog/` is the set
//! that a cluster serves. `schema/`, `patch/`, `table/`, `discovery/` and `openapi/` treat built-in and custom kinds alike.
//! `custom/` makes a resource from a CustomResourceDefinition.
//! `write/` turns operations on objects into a proposal, through the plugins of `admission/`. `cel/` compiles and evaluates CEL expressions.

pub mod age;
pub mod catalog;
mod claim;
pub mod custom;
pub mod discovery;
pub mod in_use_protection;
pub mod kind;
pub mod mask;
pub mod openapi;
pub mod patch;
pub mod rbac;
pub mod resources;
pub mod restore;
pub mod selector;
pub mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
