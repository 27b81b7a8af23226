//! The DNS server on real sockets. Each test has a network namespace of its own (`.ci/test-runner`), in which the server and the mock
//! upstream servers listen on port 53 of loopback addresses.
#![allow(clippy::unwrap_used)]

mod bench;
mod forwarding;
mod harness;
mod ipv6;
mod objects;
mod serving;
mod upstream;
