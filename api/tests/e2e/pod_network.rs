//! The pod network across hosts: VXLAN, plain routes, and an existing CNI configuration.
