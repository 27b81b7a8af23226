//! Kubernetes' streaming protocols for exec, attach and port-forward.
