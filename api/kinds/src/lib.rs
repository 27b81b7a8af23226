//! Kinds as data, and the engines that read that data. Pure: JSON values in, JSON values out; time and randomness come in `Context`.
//!
//! `kind/` defines a resource with its versions, strategy and conversion, `resources/` has the built-in ones, and `catalog/` is the set
//! that a cluster serves. `schema/`, `patch/`, `table/`, `discovery/` and `openapi/` treat built-in and custom kinds alike.
//! `custom/` makes a resource from a CustomResourceDefinition.
//! `write/` turns operations on objects into a proposal, through the plugins of `admission/`. `cel/` compiles and evaluates CEL expressions.

pub mod access;
pub mod admission;
pub mod age;
pub mod authentication_config;
pub mod catalog;
pub mod cel;
mod claim;
pub mod custom;
pub mod discovery;
pub mod error;
pub mod kind;
pub mod node_access;
pub mod openapi;
pub mod patch;
pub mod rbac;
pub mod resources;
pub mod restore;
pub mod schema;
pub mod selector;
pub mod table;
mod uri;
pub mod write;
