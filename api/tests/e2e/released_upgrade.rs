//! A running cluster of the last release is upgraded one process at a time, and no pod restarts.
