//! Authentication, impersonation and aggregation, on a real server with mock services on loopback.

mod aggregated_garbage;
mod aggregation;
mod chain;
mod fixture;
mod impersonation;
mod tokens;
mod webhook_calls;
