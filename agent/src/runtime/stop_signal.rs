//! A container's `lifecycle.stopSignal` (KEP-4960): its names in the API and in CRI, and whether the runtime has taken it. Pure.
//!
//! A runtime without the feature ignores the request silently. Only the container's status shows that, by naming no signal.

use agent_protocol::cri::Signal;
use types::pod;

use super::observed::Container;

/// The reason of the Event for a [`mismatch`].
pub const IGNORED: &str = "StopSignalIgnored";
const CRI_PREFIX: &str = "SIGNAL_";

/// The runtime's default for an empty or unknown name.
pub(super) fn to_cri(name: &str) -> Signal {
    let name = name.replace('+', "PLUS").replace('-', "MINUS");
    Signal::from_str_name(&format!("{CRI_PREFIX}{name}")).unwrap_or(Signal::RuntimeDefault)
}

/// `None` if the runtime names no signal.
pub(super) fn from_cri(signal: Signal) -> Option<String> {
    let name = signal.as_str_name().trim_prefix(CRI_PREFIX);
    (signal != Signal::RuntimeDefault).then(|| name.replace("PLUS", "+").replace("MINUS", "-"))
}

/// The message of an Event, if the container may get another signal than its spec asks for.
pub fn mismatch(spec: &pod::Container, container: &Container) -> Option<String> {
    let wanted = &spec.lifecycle.stop_signal;
    if wanted.is_empty() {
        return None;
    }

    let cause = match &container.stop_signal {
        Some(signal) if signal == wanted => return None,
        Some(signal) => format!("the container runtime sends {signal}"),
        None => "the container runtime does not support it, and sends the image's STOPSIGNAL, or else SIGTERM".to_owned(),
    };
    Some(format!("stopSignal {wanted} is not applied: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_map_to_the_numbers_of_cri_and_back() {
        for (name, number) in [
            ("SIGABRT", 1),
            ("SIGUSR1", 29),
            ("SIGRTMIN+3", 38),
            ("SIGRTMAX-1", 64),
            ("SIGRTMAX", 65),
        ] {
            assert_eq!(to_cri(name) as i32, number);
            assert_eq!(from_cri(to_cri(name)).as_deref(), Some(name));
        }
        for name in ["", "SIGNONE"] {
            assert_eq!(from_cri(to_cri(name)), None);
        }
    }
}
