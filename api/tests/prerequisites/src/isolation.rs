//! Keeps a test with root's powers from changing the network and the mounts of the machine that runs it.

use std::fs;

/// `.ci/isolated` creates this link in each of its namespaces.
const LINK: &str = "nowhere:";
/// CAP_NET_ADMIN and CAP_SYS_ADMIN.
const POWERS: u64 = (1 << 12) | (1 << 21);

/// Panics if this process could change the network or the mounts, and is not under `.ci/isolated`. It cannot be waived.
#[track_caller]
pub fn require_isolation() {
    let read = |path| fs::read_to_string(path).expect("Linux has this file");

    assert!(
        is_safe(&read("/proc/self/status"), &read("/proc/self/net/dev")),
        "this test has root's capabilities outside a network namespace of its own; run it through make, or under .ci/isolated --root"
    );
}

fn is_safe(status: &str, links: &str) -> bool {
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());

    effective.is_some_and(|mask| mask & POWERS == 0)
        || links
            .lines()
            .any(|line| line.trim_start().starts_with(LINK))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_safe_only_beside_the_link() {
        for (status, links, expected) in [
            ("CapEff:\t000001ffffffffff", "  eth0: 0", false),
            ("CapEff:\t0000000000001000", "  eth0: 0", false),
            ("CapEff:\t000001ffffffffff", "    lo: 0\nnowhere: 0", true),
            ("CapEff:\t0000000000000002", "  eth0: 0", true),
            ("", "  eth0: 0", false),
        ] {
            assert_eq!(is_safe(status, links), expected, "{status} {links}");
        }
    }
}
