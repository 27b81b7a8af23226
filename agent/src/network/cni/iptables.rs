//! The iptables rules that concern this agent: those of the CNI plugins, and the exceptions to a firewall that drops forwarded packets.

use std::process::Command;

use agent_network::family::Family;

use super::{CniDir, Names};

/// Docker and ufw set the policy of FORWARD to DROP, which an accepting rule in another nftables table cannot override.
pub fn allow_forwarding(names: &Names, family: Family) {
    let rules = list(family, "filter");
    if !rules.lines().any(|rule| rule == "-P FORWARD DROP") {
        return;
    }
    let (bridge, comment) = (names.bridge(), names.network());
    let matches: [&[&str]; 3] = [
        &["-i", &bridge],
        &["-o", &bridge],
        // A node port whose endpoint is on another node.
        &["-m", "conntrack", "--ctstate", "DNAT"],
    ];
    for matched in matches {
        let rule = [
            matched,
            &["-m", "comment", "--comment", &comment, "-j", "ACCEPT"],
        ]
        .concat();
        let listed = format!("-A FORWARD {}", rule.join(" "));
        if !rules
            .lines()
            .any(|held| shlex::split(held).is_some_and(|words| words.join(" ") == listed))
        {
            iptables(family, "filter", &[&["-A", "FORWARD"], &rule[..]].concat());
        }
    }
}

/// The last release let the bridge plugin masquerade all that left a pod's node, by a rule and a chain for each pod.
pub fn remove_pod_masquerading(names: &Names) {
    let comment = format!("name: \"{}\"", names.network());
    remove_rules(Family::V4, "nat", |word| word.starts_with(&comment));
}

/// Removes the host ports of sandboxes that have gone. A saved ruleset brings them back, and they would win over those of the pods that
/// have the ports now. A sandbox reserves its address before it gets its ports, and loses its ports first.
pub fn remove_stale_host_ports(names: &Names, cni: &CniDir, family: Family) {
    let network = names.network();
    let prefix = format!("dnat name: \"{network}\" id: ");
    remove_rules(family, "nat", |comment| {
        let sandbox = comment.strip_prefix(&prefix).map(|id| id.trim_matches('"'));
        sandbox.is_some_and(|id| matches!(cni.has_sandbox(&network, id), Ok(false)))
    });
}

/// Deletes the NAT table if it has only the rules of host ports, and iptables cannot read them. That is so after `nft` has saved and
/// loaded it, and the plugin can then neither add nor remove a port. Returns whether it was deleted.
pub fn delete_unreadable_host_ports(family: Family) -> bool {
    let mut read = Command::new(program(family));
    let read = read.args(["-w", "5", "-t", "nat", "-S"]).output();
    if !read.is_ok_and(|read| String::from_utf8_lossy(&read.stderr).contains("is incompatible")) {
        return false;
    }

    let table = ["table", family.keyword(), "nat"];
    let listing = output("nft", &[&["--terse", "list"], &table[..]].concat());
    if !listing.is_some_and(|listing| has_only_host_ports(&listing)) {
        return false;
    }

    output("nft", &[&["delete"], &table[..]].concat()).is_some()
}

/// Whether each rule in `nft`'s listing of a table is in a chain of the portmap plugin, or jumps to one.
fn has_only_host_ports(listing: &str) -> bool {
    let is_plugins =
        |chain: &str| chain.starts_with("CNI-HOSTPORT-") || chain.starts_with("CNI-DN-");
    let mut chain = "";
    for line in listing.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("chain ") {
            chain = name;
            continue;
        }

        let is_declaration = line.is_empty()
            || line == "}"
            || line.starts_with("table ")
            || (line.starts_with("type nat hook ") && line.ends_with("policy accept;"));
        let target = line.rsplit_once("jump ").map(|(_, target)| target);
        if !(is_declaration || is_plugins(chain) || target.is_some_and(is_plugins)) {
            return false;
        }
    }
    listing.contains("chain CNI-HOSTPORT-DNAT ")
}

/// Also the rules of pods whose removal the plugins did not see.
pub fn remove_all(names: &Names) {
    let network = names.network();
    for table in ["nat", "filter"] {
        for family in Family::ALL {
            remove_rules(family, table, |word| word.contains(&network));
        }
    }
    remove_port_chains();
}

/// Removes each rule with a matching comment, and the CNI chain that it jumps to.
fn remove_rules(family: Family, table: &str, is_ours: impl Fn(&str) -> bool) {
    let rules = list(family, table);
    for rule in rules.lines().filter_map(|rule| rule.strip_prefix("-A ")) {
        let Some(words) = shlex::split(rule) else {
            continue;
        };
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let after = |option: &str| {
            words
                .iter()
                .skip_while(|word| **word != option)
                .nth(1)
                .copied()
        };
        if !after("--comment").is_some_and(&is_ours) {
            continue;
        }
        iptables(family, table, &[&["-D"], &words[..]].concat());
        if let Some(chain) = after("-j").filter(|chain| chain.starts_with("CNI-")) {
            iptables(family, table, &["-F", chain]);
            iptables(family, table, &["-X", chain]);
        }
    }
}

fn program(family: Family) -> &'static str {
    match family {
        Family::V4 => "iptables",
        Family::V6 => "ip6tables",
    }
}

pub(super) fn list(family: Family, table: &str) -> String {
    output(program(family), &["-w", "5", "-t", table, "-S"]).unwrap_or_default()
}

fn iptables(family: Family, table: &str, arguments: &[&str]) {
    run(
        program(family),
        &[&["-w", "5", "-t", table], arguments].concat(),
    );
}

/// The portmap plugin never removes its shared chains. They can go once no port is mapped, because it creates them when needed.
fn remove_port_chains() {
    for program in Family::ALL.map(program) {
        let nat =
            |arguments: &[&str]| run(program, &[&["-w", "5", "-t", "nat"], arguments].concat());
        let Some(rules) = output(program, &["-w", "5", "-t", "nat", "-S"]) else {
            continue;
        };
        let rules: Vec<&str> = rules.lines().collect();
        let mapped = |rule: &&str| {
            rule.starts_with("-A CNI-HOSTPORT-DNAT ") || rule.starts_with("-N CNI-DN-")
        };
        if !rules.contains(&"-N CNI-HOSTPORT-DNAT") || rules.iter().any(mapped) {
            continue;
        }
        let chains = [
            "CNI-HOSTPORT-DNAT",
            "CNI-HOSTPORT-MASQ",
            "CNI-HOSTPORT-SETMARK",
        ];
        let jumps = |rule: &&&str| {
            chains
                .iter()
                .any(|chain| rule.ends_with(&format!("-j {chain}")))
        };
        for rule in rules
            .iter()
            .filter(jumps)
            .filter_map(|rule| rule.strip_prefix("-A "))
        {
            let Some(words) = shlex::split(rule) else {
                continue;
            };
            let words: Vec<&str> = std::iter::once("-D")
                .chain(words.iter().map(String::as_str))
                .collect();
            nat(&words);
        }
        for chain in chains {
            nat(&["-F", chain]);
            nat(&["-X", chain]);
        }
    }
}

fn run(program: &str, arguments: &[&str]) {
    if let Err(error) = Command::new(program).args(arguments).output() {
        tracing::warn!(program, %error, "failed to run a program");
    }
}

fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_with_the_rules_of_another_program_is_kept() {
        let table = |rule: &str| {
            format!(
                "table ip nat {{
                    chain CNI-HOSTPORT-DNAT {{
                        tcp dport 80 counter packets 0 bytes 0 jump CNI-DN-02e7
                    }}

                    chain CNI-DN-02e7 {{
                        tcp dport 80 counter packets 0 bytes 0 dnat to 10.44.0.2:80
                    }}

                    chain PREROUTING {{
                        type nat hook prerouting priority dstnat; policy accept;
                        fib daddr type local counter packets 0 bytes 0 jump CNI-HOSTPORT-DNAT
                        {rule}
                    }}
                }}"
            )
        };
        assert!(has_only_host_ports(&table("")));
        assert!(!has_only_host_ports(&table("jump DOCKER")));
        assert!(!has_only_host_ports(&table("tcp dport 22 redirect")));
        assert!(!has_only_host_ports("table ip nat {\n}"));
    }

    #[test]
    fn a_quoted_comment_is_one_word() {
        let rule = r#"POSTROUTING -m comment --comment "name: \"x\" id: \"y\"" -j CNI-1"#;
        let comment = r#"name: "x" id: "y""#;
        assert_eq!(
            shlex::split(rule).unwrap(),
            [
                "POSTROUTING",
                "-m",
                "comment",
                "--comment",
                comment,
                "-j",
                "CNI-1"
            ]
        );
    }
}
