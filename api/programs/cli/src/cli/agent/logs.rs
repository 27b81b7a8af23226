//! The agent's flags for container logs, with the kubelet's names and defaults.

use std::path::PathBuf;

use agent::runtime::logs::LogConfig;
use types::quantity::Quantity;

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// The directory of container logs. If it is named 'pods', links to the logs are kept in 'containers' beside it
    #[arg(long, value_name = "DIR", default_value = "/var/log/pods")]
    pod_logs_dir: PathBuf,
    /// The size at which a container's log file is rotated
    #[arg(long, value_name = "QUANTITY", default_value = "10Mi", value_parser = size)]
    container_log_max_size: u64,
    /// The number of log files kept for each container, at least 2
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(2..))]
    container_log_max_files: u16,
    /// How long the logs of deleted pods and earlier restarts are kept; 0s keeps none
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = encoding::duration::retention_s)]
    kept_logs_max_age: u64,
    /// The total size of those logs
    #[arg(long, value_name = "QUANTITY", default_value = "1Gi", value_parser = size)]
    kept_logs_max_size: u64,
}

impl Flags {
    pub fn into_config(self) -> LogConfig {
        LogConfig {
            dir: Some(self.pod_logs_dir),
            kept_for: std::time::Duration::from_secs(self.kept_logs_max_age),
            kept_bytes: self.kept_logs_max_size,
            max_file_bytes: self.container_log_max_size,
            max_files: self.container_log_max_files.into(),
        }
    }
}

fn size(text: &str) -> Result<u64, String> {
    let bytes = Quantity::from_json(&text.into()).map(|quantity| quantity.value());
    let bytes = bytes.filter(|bytes| *bytes > 0).map(i64::unsigned_abs);
    bytes.ok_or_else(|| "expected a positive quantity such as 10Mi".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_positive_quantity() {
        for (text, expected) in [
            ("10Mi", Some(10 << 20)),
            ("1k", Some(1000)),
            ("0", None),
            ("10 MB", None),
        ] {
            assert_eq!(size(text).ok(), expected, "{text}");
        }
    }
}
