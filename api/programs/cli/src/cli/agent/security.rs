//! The flags of `reckon agent` that concern the isolation of pods.

use agent::runtime::options::{HandlerConfig, SecurityOptions};
use agent::runtime::sysctls::SysctlPattern;

#[derive(clap::Args)]
#[group(skip)]
pub struct Flags {
    /// Namespaced sysctls that pods may set beside the safe ones. A name may end in *
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Give containers without a seccomp profile the runtime's default profile
    #[arg(long)]
    seccomp_default: bool,
    /// A handler for RuntimeClasses in the agent's own containerd: a runtime type (gvisor=io.containerd.runsc.v1) or a program with
    /// runc's interface (crun=/usr/bin/crun); may be repeated
    #[arg(
        long,
        value_name = "NAME=RUNTIME",
        conflicts_with = "container_runtime_endpoint"
    )]
    runtime_handler: Vec<HandlerConfig>,
}

impl Flags {
    pub fn into_config(self) -> SecurityOptions {
        SecurityOptions {
            allowed_unsafe_sysctls: self.allowed_unsafe_sysctls,
            seccomp_default: self.seccomp_default,
            runtime_handlers: self.runtime_handler,
        }
    }
}
