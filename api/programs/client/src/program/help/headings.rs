//! `--help`: groups a command's flags under headings, if it has many.

use clap::Command;

/// A command with fewer flags has one list.
const MIN_FLAGS: usize = 12;

/// The first row that has a flag gives its heading. A final `*` stands for any text. Other flags stay under "Options".
#[rustfmt::skip]
const HEADINGS: &[(&str, &str)] = &[
    ("Connection", "kubeconfig context source-kubeconfig source-context"),
    ("Logging", "log-level log-format"),
    ("Certificates", "ca cert key ca-key tls-* cluster-signing-duration kubelet-c*"),
    ("Keys", "recovery-key-file secrets-key-file kms-endpoint passphrase-file without-secrets"),
    ("History and backups", "history-retention ephemeral-history-retention archive archive-retention"),
    ("Audit", "audit-* no-access-history record-exec-arguments admission-webhook"),
    ("Authentication", "authentication-* enable-bootstrap-token-auth requestheader-* proxy-client-* console-oidc-* delegate-auth"),
    ("Service accounts", "service-account-* api-audiences"),
    ("Authorization and admission", "authorization-* admission-control-config-file"),
    ("Repair of a stopped server", "inspect recover-from-disk set-address ignore-other-cluster no-controllers even-if-fenced"),
    ("Raft and storage", "election-timeout snapshot-* disk-reserve scrub-rate manual-upgrade"),
    ("Network", "cluster-cidr service-cidr no-load-balancer pod-facing-ip virtual-ip* node-ip node-external-ip pod-network cni-* mtu no-service-proxy proxy-health-port no-network-policy"),
    ("DNS", "cluster-dns cluster-domain resolv-conf dns-*"),
    ("Resources and eviction", "max-pods cgroup-driver system-reserved kube-reserved pod-max-pids eviction-* shutdown-* node-grace default-not-ready-toleration-seconds"),
    ("Images", "images image-* minimum-image-ttl-duration registries"),
    ("Containers' logs", "pod-logs-dir container-log-* kept-logs-*"),
    ("Container runtime", "container-runtime-endpoint containerd-config-dir runtime-handler seccomp-default allowed-unsafe-sysctls set-kernel-defaults"),
    ("Cloud provider", "cloud-provider provider-id"),
    ("Moving to etcd", "to-etcd etcd-* token-keys-file keep-etcd-revision"),
    ("Questions and data", "conflicts keep revert yes delete-volume-data from-snapshots without-status"),
    ("Output", "output wide csv show-* summary unfold fold"),
];

pub(super) fn add(command: Command) -> Command {
    let flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
    if flags.count() < MIN_FLAGS {
        return command.mut_subcommands(add);
    }
    command.mut_args(|flag| match flag.get_long().and_then(heading_of) {
        Some(heading) => flag.help_heading(heading),
        None => flag,
    })
}

fn heading_of(flag: &str) -> Option<&'static str> {
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(start) => flag.starts_with(start),
        None => flag == pattern,
    };
    let mut rows = HEADINGS.iter();
    let row = rows.find(|(_, flags)| flags.split(' ').any(matches));
    row.map(|(heading, _)| *heading)
}
