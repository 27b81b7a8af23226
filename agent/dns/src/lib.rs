//! The cluster DNS server of a node.
