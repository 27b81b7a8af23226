//! A pod's volumes: the built-in kinds in `volumes`, and those of CSI drivers in `csi`.

pub mod csi;
pub mod setup_error;
pub mod volumes;
