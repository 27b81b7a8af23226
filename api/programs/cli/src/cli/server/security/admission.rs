//! The flag that configures the admission plugins.

use std::path::PathBuf;

#[derive(clap::Args)]
pub struct AdmissionArgs {
    /// An AdmissionConfiguration with Pod Security's defaults and exemptions; give every server the same
    #[arg(long, value_name = "FILE", value_parser = |path: &str| std::path::absolute(path))]
    pub admission_control_config_file: Option<PathBuf>,
}

impl AdmissionArgs {
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let file = self.admission_control_config_file.iter();
        let flags = file.map(|file| {
            (
                "--admission-control-config-file",
                Some(file.display().to_string()),
            )
        });
        flags.collect()
    }
}
