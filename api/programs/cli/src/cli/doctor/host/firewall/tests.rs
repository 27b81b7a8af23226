//! Rules of iptables as rows. The end-to-end tests give rules of nftables to the real `nft`.

use super::iptables;
use super::rules::{Decision, Packet, decide};

/// The shape of ufw's rules, with one place for the operator's own.
const DEFAULT_DENY: &str = r#"-P INPUT DROP
-A INPUT -j before
-A before -i lo -j ACCEPT
-A before -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A before -m conntrack --ctstate INVALID -j DROP
-A before -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A before -d 224.0.0.251/32 -j ACCEPT
-A before -j not-local
-A before -j user
-A before -m limit --limit 3/min -j LOG --log-prefix "[BLOCK] -j ACCEPT "
-A not-local -m addrtype --dst-type LOCAL -j RETURN
-A not-local -j DROP
-A user "#;

#[test]
fn iptables_rules_decide_a_new_connection() {
    let packet = Packet {
        protocol: "tcp",
        port: 6443,
        interface: "eth0",
        is_ipv6: false,
        destination: "10.0.0.1".parse().ok(),
    };
    for (rule, expected) in [
        ("-p tcp -m tcp --dport 22 -j ACCEPT", "dropped"),
        ("-p udp -m udp --dport 6443 -j ACCEPT", "dropped"),
        ("-p tcp -m tcp --dport 6443 -j ACCEPT", "accepted"),
        (
            "-p tcp -m multiport --dports 1,6000:7000 -j ACCEPT",
            "accepted",
        ),
        ("-p tcp -m tcp ! --dport 6443 -j ACCEPT", "dropped"),
        (
            r#"-i eth+ -m comment --comment "a \" -j DROP" -j ACCEPT"#,
            "accepted",
        ),
        ("-i docker0 -j ACCEPT", "dropped"),
        ("-d 10.0.0.0/24 -j ACCEPT", "accepted"),
        (
            "-s 10.0.0.0/24 -p tcp -m tcp --dport 6443 -j ACCEPT",
            "depends",
        ),
        ("-m mark --mark 0x1 -j ACCEPT", "depends"),
        ("-j NFQUEUE", "depends"),
    ] {
        let table = iptables::table(&format!("{DEFAULT_DENY}{rule}"), &packet);
        let found = match decide(&[table]) {
            Decision::Accepted => "accepted",
            Decision::Dropped(_) => "dropped",
            Decision::Depends(_) => "depends",
        };
        assert_eq!(found, expected, "{rule}");
    }
}
