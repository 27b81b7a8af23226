//! A benchmark: the agent's memory with 100 running pods. `make bench-network` runs it.
