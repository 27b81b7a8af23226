//! exec, attach, port-forward and proxy up to the agent.
