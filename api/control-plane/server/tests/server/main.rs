//! Tests that need whole servers, in one binary with a folder for each package.

#![cfg(test)]

mod apiserver;
mod harness;
mod history;
mod replica;
mod security;
mod wiring;
