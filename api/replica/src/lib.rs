//! One member of the control plane: Raft and the event store, with no knowledge of kinds.
