//! Runs the node's pods. `plan` decides and `status` describes, both pure; a `worker` per pod carries out the plan and runs its `probes`.

pub mod plan;
pub mod plugins;
pub mod probes;
pub mod resize;
pub mod set_aside;
pub mod static_pods;
pub mod status;
pub mod storage;
pub mod worker;
