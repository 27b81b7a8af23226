//! The gRPC transport between servers.
