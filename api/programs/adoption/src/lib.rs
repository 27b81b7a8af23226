//! Reckon beside an existing Kubernetes cluster. `source` reads any cluster through its API. `mirror` records one continuously, `import`
//! decides what a takeover carries over, and `export` writes a cluster's objects as kube-apiserver stores them.

pub mod export;
pub mod import;
pub mod mirror;
pub mod source;
