//! Tables of policies, `dnsConfig` and hosts, with the resulting `servers|searches|options`.

use super::*;

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn addresses(text: &str) -> Vec<IpAddr> {
    let words = text.split_whitespace();
    words.map(|word| word.parse().unwrap()).collect()
}

fn run(pod: PodDns, cluster_dns: &str, host_servers: &str) -> String {
    let host = HostResolver {
        servers: addresses(host_servers),
        searches: words("lan"),
        options: words("rotate ndots:2"),
    };
    let pod = PodDns {
        namespace: "shop",
        ..pod
    };
    let conf = resolv_conf(&pod, &addresses(cluster_dns), "k8s.test.", &host);
    [conf.servers, conf.searches, conf.options]
        .map(|list| list.join(" "))
        .join("|")
}

#[test]
fn each_policy_chooses_its_base() {
    let cluster = "10.0.0.1|shop.svc.k8s.test svc.k8s.test k8s.test lan|ndots:5";
    let host = "192.0.2.1|lan|rotate ndots:2";
    #[rustfmt::skip]
    let rows = [
        // Policy, host network, cluster DNS, the host's servers.
        ("ClusterFirst", false, "10.0.0.1", "192.0.2.1", cluster),
        ("", false, "10.0.0.1", "192.0.2.1", cluster),
        ("ClusterFirst", true, "10.0.0.1", "192.0.2.1", host),
        ("ClusterFirst", false, "", "192.0.2.1", host),
        ("ClusterFirstWithHostNet", true, "10.0.0.1", "192.0.2.1", cluster),
        ("ClusterFirstWithHostNet", false, "10.0.0.1", "192.0.2.1", cluster),
        ("ClusterFirstWithHostNet", true, "", "192.0.2.1", host),
        ("Default", false, "10.0.0.1", "192.0.2.1", host),
        ("Default", true, "10.0.0.1", "192.0.2.1", host),
        ("Default", false, "10.0.0.1", "127.0.0.1 ::1 0.0.0.0 192.0.2.1", host),
        ("Default", false, "10.0.0.1", "127.0.0.53", "10.0.0.1|lan|rotate ndots:2"),
        ("Default", false, "10.0.0.1", "", "10.0.0.1|lan|rotate ndots:2"),
        ("Default", true, "10.0.0.1", "127.0.0.53", "127.0.0.53|lan|rotate ndots:2"),
        ("None", false, "10.0.0.1", "192.0.2.1", "||"),
        ("None", true, "10.0.0.1", "192.0.2.1", "||"),
    ];
    for (policy, host_network, cluster_dns, host_servers, expected) in rows {
        let pod = PodDns {
            policy,
            host_network,
            ..PodDns::default()
        };
        let row = format!("{pod:?} {cluster_dns} {host_servers}");
        assert_eq!(run(pod, cluster_dns, host_servers), expected, "{row}");
    }
}

#[test]
fn dns_config_is_merged_into_the_base() {
    #[rustfmt::skip]
    let rows = [
        ("None", "127.0.0.1", "a b a", vec![("edns0", None)], "127.0.0.1|a b|edns0"),
        ("None", "", "", vec![("ndots", Some("1")), ("ndots", Some("3")), ("debug", Some(""))], "||ndots:3 debug"),
        ("ClusterFirst", "10.0.0.1 192.0.2.7", "lan x", vec![("edns0", None), ("ndots", Some("1"))],
            "10.0.0.1 192.0.2.7|shop.svc.k8s.test svc.k8s.test k8s.test lan x|ndots:1 edns0"),
        ("Default", "192.0.2.2 192.0.2.3 192.0.2.4", "", vec![("ndots", Some("4"))],
            "192.0.2.1 192.0.2.2 192.0.2.3|lan|rotate ndots:4"),
    ];
    for (policy, nameservers, searches, options, expected) in rows {
        let pod = PodDns {
            policy,
            nameservers: &words(nameservers),
            searches: &words(searches),
            options,
            ..PodDns::default()
        };
        assert_eq!(run(pod, "10.0.0.1", "192.0.2.1"), expected);
    }
}

#[test]
fn search_list_is_cut_to_the_limits() {
    // The lengths of the domains, and of those that remain.
    let rows = [
        (vec![2; 33], vec![2; 32]),
        (vec![253, 254, 5], vec![253, 5]),
        (
            [vec![227; 8], vec![224]].concat(),
            [vec![227; 8], vec![224]].concat(),
        ),
        ([vec![227; 8], vec![225]].concat(), vec![227; 8]),
    ];
    for (lengths, expected) in rows {
        let numbered = lengths.into_iter().enumerate();
        let searches: Vec<_> = numbered.map(|(i, len)| format!("{i:a>len$}")).collect();
        let pod = PodDns {
            policy: "None",
            searches: &searches,
            ..PodDns::default()
        };
        let conf = resolv_conf(&pod, &[], "k8s.test", &HostResolver::default());
        let remaining: Vec<_> = conf.searches.iter().map(String::len).collect();
        assert_eq!(remaining, expected);
    }
}
