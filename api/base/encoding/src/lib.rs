//! Text formats, read and written as Kubernetes and Go do: JSON, YAML, durations, URLs, wildcards and regular expressions. It is pure.
//!
//! Clients depend on the exact values and error texts, so every package that reads one of these formats does it here.

pub mod base64;
pub mod duration;
pub mod go;
pub mod json;
pub mod pattern;
pub mod scan;
pub mod uri;
pub mod weight;
pub mod whole_duration;
pub mod wildcard;
pub mod yaml;
