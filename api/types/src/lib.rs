//! Kubernetes types and rules shared by the API, the controllers and the agent.
