//! The Kubernetes API: routing, authentication, authorization, handlers and the write path.
