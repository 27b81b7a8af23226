#!/usr/bin/env bash
# The part of `run` that checks what needs cgroup v2, systemd, AppArmor or the guest's kernel. The pod web-0 is running.
: "${node:?}" "${address:?}"
# Later versions of runc round the quota up, as systemd does.
expect 'limits under cgroup v2' $'^(80500|81000) 100000\n67108864\n0$' inside web-0 'cd /sys/fs/cgroup; cat cpu.max memory.max memory.swap.max'
slice="*pod$(field pod/web-0 .metadata.uid | tr - _).slice"
expect "the pod's slice has the rounded quota" '^81000 100000$' on "cat /sys/fs/cgroup\$(systemctl show --value -p ControlGroup '$slice')/cpu.max"
expect 'and no default dependencies' '^no$' on "systemctl show --value -p DefaultDependencies '$slice'"
expect 'the OOM score of a Guaranteed pod' '^-997$' inside web-0 'cat /proc/1/oom_score_adj'
expect "AppArmor's default profile" 'cri-containerd.*enforce' inside web-0 'cat /proc/1/attr/current'
expect 'usage' 'web-0 +[0-9]+m' kubectl top pod
expect "cAdvisor's series" 'container_cpu_cfs_periods_total\{[^}]*"web-0"[^}]*} [1-9].*' kubectl get --raw /api/v1/nodes/guest-1/proxy/metrics/cadvisor
kubectl patch pod web-0 --subresource resize --patch '{"spec": {"containers": [{"name": "main", "resources": {"limits": {"memory": "96Mi"}, "requests": {"memory": "96Mi"}}}]}}'
expect 'a resize' '^100663296$' inside web-0 'cat /sys/fs/cgroup/memory.max'

guest ssh bash -e <<END
echo 'profile no-tmp flags=(attach_disconnected) { file, network, capability, signal, deny /tmp/** w, }' | apparmor_parser --replace
mkdir /srv/nfs
echo exported >/srv/nfs/file
echo '/srv/nfs $address(rw,no_subtree_check)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf
systemctl start nfs-server
END
kubectl create -f - <<<'{"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "crun"}, "handler": "crun"}'
pod special '.runtimeClassName = "crun" | .securityContext.appArmorProfile = {type: "Localhost", localhostProfile: "no-tmp"}
    | .volumes = [{name: "nfs", nfs: {server: "'"$address"'", path: "/srv/nfs"}}, {name: "huge", emptyDir: {medium: "HugePages"}}]
    | .containers[0] += {volumeMounts: [.volumes[] | {name, mountPath: "/\(.name)"}], resources: {limits: {memory: "64Mi", "hugepages-2Mi": "4Mi"}}}'
ready pod/special
expect 'a Localhost profile, under crun' 'Permission denied' inside special 'mkdir -p /tmp; touch /tmp/a'
expect NFS '^exported$' inside special 'cat /nfs/file'
expect 'huge pages' '/huge hugetlbfs.*4194304$' inside special 'cat /proc/mounts /sys/fs/cgroup/hugetlb.2MB.max'
pod greedy '.restartPolicy = "Never" | .containers[0] += {command: ["sh", "-c", "sleep 5; tail /dev/zero; sleep 999"], resources: {limits: {memory: "32Mi"}}}'
expect 'an OOM kill ends the whole container' OOMKilled field pod/greedy '.status.containerStatuses[0].state'
kubectl delete pod special greedy
on systemctl stop nfs-server

if [[ $(field "$node" .status.nodeInfo.containerRuntimeVersion) == containerd://1.* ]]; then
    echo 'skipped: user namespaces, Strict groups and recursive read-only mounts need containerd 2 (GUEST_SUITE=testing)'
    return
fi
on 'mkdir -p /srv/outer/inner && mount -t tmpfs tmpfs /srv/outer/inner'
pod mapped '.hostUsers = false'
pod strict '.securityContext = {supplementalGroupsPolicy: "Strict", runAsUser: 0, runAsGroup: 7, supplementalGroups: [8]}
    | .volumes = [{name: "outer", hostPath: {path: "/srv/outer"}}]
    | .containers[0].volumeMounts = [{name: "outer", mountPath: "/outer", readOnly: true, recursiveReadOnly: "Enabled"}]'
expect 'a user namespace' '^ +0 +[1-9][0-9]+ +65536$' inside mapped 'cat /proc/1/uid_map'
expect 'Strict groups' '^7 8$' inside strict 'id -G'
expect 'a recursive read-only mount' 'Read-only' inside strict 'touch /outer/inner/a'
kubectl delete pod mapped strict
