//! The commands that only talk to a server, and what they share: kubeconfigs, the HTTP client, and the parsing of input and printing of output.
//!
//! This package depends on no agent, storage engine or Linux call.

pub mod address;
pub mod commands;
pub mod connection;
pub mod exit_code;
pub mod full_program;
pub mod input;
pub mod kubeconfig;
pub mod output;
pub mod program;
pub mod rest;
pub mod signal;
