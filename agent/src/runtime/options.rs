//! The agent's flags that concern the isolation of pods.

use std::str::FromStr;

use super::sysctls::SysctlPattern;

#[derive(Debug, Clone, Default)]
pub struct SecurityOptions {
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// A container without a seccomp profile gets the runtime's default, and not none.
    pub seccomp_default: bool,
    /// Added to the agent's own containerd, for RuntimeClasses to name.
    pub runtime_handlers: Vec<HandlerConfig>,
}

/// `gvisor=io.containerd.runsc.v1` names a shim, and `crun=/usr/bin/crun` a program that takes runc's place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandlerConfig {
    pub name: String,
    pub runtime_type: String,
    pub binary: Option<String>,
}

pub const RUNC_SHIM: &str = "io.containerd.runc.v2";

impl FromStr for HandlerConfig {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, runtime) = text.split_once('=').ok_or("expected NAME=RUNTIME")?;
        if !types::names::label(name).is_empty() {
            return Err(format!("the name {name:?} is not a DNS label"));
        }
        if name == "runc" {
            return Err("runc is the default handler; choose another name".to_owned());
        }
        let binary = runtime.starts_with('/').then(|| runtime.to_owned());
        if binary.is_none() && !runtime.starts_with("io.containerd.") {
            return Err(format!(
                "{runtime:?} is neither an absolute path nor a runtime type such as io.containerd.runsc.v1"
            ));
        }
        Ok(HandlerConfig {
            name: name.to_owned(),
            runtime_type: if binary.is_some() { RUNC_SHIM } else { runtime }.to_owned(),
            binary,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_handler_says_why() {
        for (text, expected) in [
            ("crun", "expected NAME=RUNTIME"),
            ("a.b=/bin/x", "not a DNS label"),
            ("runc=/bin/x", "default handler"),
            ("crun=crun", "neither an absolute path"),
        ] {
            let refused = text.parse::<HandlerConfig>().unwrap_err();
            assert!(refused.contains(expected), "{text}: {refused}");
        }
    }
}
