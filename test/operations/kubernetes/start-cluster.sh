#!/usr/bin/env bash
# start-cluster.sh COMMAND...
# PID 1 of the namespaces that with-kubernetes.sh creates. Starts Kubernetes, with a Quorate member as its etcd, and runs COMMAND.
set -euo pipefail
[ $$ = 1 ] || { echo "this script changes mounts and the network: run with-kubernetes.sh instead" >&2; exit 2; }
say() { echo "kubernetes: $* (${SECONDS} s)" >&2; }
# Until it is mounted again, /proc shows the process ID that in-cluster.sh needs.
read -r pid _ </proc/self/stat; echo "$pid" >"$RUN/pid"
mount -t proc none /proc

unset {http,https,all,no}_proxy {HTTP,HTTPS,ALL,NO}_PROXY
mkdir -p "$RUN"/{bin,logs,cni,volumes,kubelet,varlib,varlog}
ln -s "$IMAGE/bin/quorate" "$RUN/bin/quorate"
export PATH=$RUN/bin:$STATE/bin:$PATH:/usr/sbin KUBECONFIG=$RUN/kubeconfig KUBECACHEDIR=$RUN/cache HELM_{CACHE,CONFIG,DATA}_HOME=$RUN/helm
ln -s "$STATE"/conda/bin/{kube*,helm,coredns} "$RUN/bin"
node=10.244.0.1 # the node's address, and the pods' gateway and name server

# Mounts. This namespace's view of /sys has only its own network devices and cgroups.
hostname node
mount -t sysfs -o ro none /sys; mount -t tmpfs none /sys/fs/cgroup
while IFS=: read -r _ controller _; do
  directory=/sys/fs/cgroup/${controller#name=}
  case $controller in
    '') mkdir /sys/fs/cgroup/unified; mount -t cgroup2 none /sys/fs/cgroup/unified ;;
    name=*) mkdir "$directory"; mount -t cgroup -o "none,$controller" none "$directory" ;;
    *) mkdir "$directory"; mount -t cgroup -o "$controller" none "$directory" ;;
  esac
done </proc/self/cgroup
# The kubelet wants to change these for the whole machine. It reads private files with its values instead.
for directory in vm kernel fs; do mount --bind -o ro /proc/sys/$directory /proc/sys/$directory; done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p "$RUN"); echo "${setting#*=}" >"$file"; mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --bind /dev/null /dev/kmsg
mount -t tmpfs none /run; mount -t tmpfs none /dev/shm
for directory in cni kubelet; do mkdir -p /var/lib/$directory "$RUN/varlib/$directory"; mount --bind "$RUN/varlib/$directory" /var/lib/$directory; done
mount --bind "$RUN/varlog" /var/log
echo "nameserver $node" >"$RUN/resolv.conf"; mount --bind "$RUN/resolv.conf" /etc/resolv.conf
mount --make-rshared / # only among the copies in this namespace

# Network: one bridge, and no default route.
ip link set lo up
ip link add cni0 address 02:00:00:00:00:01 type bridge; ip address add $node/24 dev cni0; ip link set cni0 up
ip route add 10.96.0.0/24 dev cni0
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
cat >"$RUN/cni/10-bridge.conflist" <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "cni0", "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "10.244.0.0/24", "gateway": "$node", "routes": [{ "dst": "0.0.0.0/0", "gw": "$node" }] } }] }
END

start() { "${@:2}" >"$RUN/logs/$1.log" 2>&1 </dev/null & }
await() {
  local deadline=$((SECONDS + 240))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { say "gave up waiting for: $*"; tail -n 8 "$RUN"/logs/*.log >&2; exit 1; }
    sleep 1
  done
}

# The container runtime. Without CAP_SYS_RESOURCE, no process can lower its OOM score.
cat >"$RUN/containerd.toml" <<END
version = 2
root = "$RUN/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$RUN/cni" }
END
start containerd containerd --config "$RUN/containerd.toml"

# The control plane. All components share one administrator's token.
openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=kubernetes -addext "subjectAltName=IP:$node,IP:10.96.0.1" \
  -keyout "$RUN/key.pem" -out "$RUN/cert.pem" 2>/dev/null
token=$(openssl rand -hex 16); echo "$token,admin,admin,system:masters" >"$RUN/tokens.csv"
install -m 600 /dev/stdin "$KUBECONFIG" <<END
{ "apiVersion": "v1", "kind": "Config", "current-context": "test",
  "clusters": [{ "name": "test", "cluster": { "server": "https://$node:6443", "certificate-authority": "$RUN/cert.pem" } }],
  "users": [{ "name": "test", "user": { "token": "$token" } }],
  "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }] }
END
start store quorate serve --data-dir "$RUN/store" --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
  --listen-peer-urls http://127.0.0.1:2380
await quorate endpoint health --endpoints 127.0.0.1:2379
start apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=$node --advertise-address=$node \
  --tls-cert-file="$RUN/cert.pem" --tls-private-key-file="$RUN/key.pem" --token-auth-file="$RUN/tokens.csv" --authorization-mode=RBAC \
  --service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$RUN/key.pem" --service-account-signing-key-file="$RUN/key.pem" \
  --service-cluster-ip-range=10.96.0.0/24 --kubelet-preferred-address-types=InternalIP
await ctr version
for archive in "$STATE/images/pause.tar" "$IMAGE.tar"; do ctr --namespace k8s.io images import "$archive" >/dev/null; done
await kubectl get --raw /readyz
start controllers kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 \
  --service-account-private-key-file="$RUN/key.pem" --root-ca-file="$RUN/cert.pem" --flex-volume-plugin-dir="$RUN/flex"
start scheduler kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0

# The node. The conntrack flags leave the kernel's table sizes alone.
cat >"$RUN/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $node
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
failCgroupV1: false
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
clusterDNS: [$node]
clusterDomain: cluster.local
evictionHard: { nodefs.available: 100Mi }
imageGCHighThresholdPercent: 100
volumePluginDir: $RUN/flex
END
start kubelet kubelet --config="$RUN/kubelet.yaml" --kubeconfig="$KUBECONFIG" --node-ip=$node
start proxy kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=iptables --cluster-cidr=10.244.0.0/24 --oom-score-adj=0 \
  --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
# DNS has no upstream server, and caches for as long as kubeadm's does.
cat >"$RUN/Corefile" <<END
.:53 {
  bind $node
  kubernetes cluster.local in-addr.arpa {
    kubeconfig $KUBECONFIG
    ttl 30
  }
  cache 30
}
END
start coredns coredns -conf "$RUN/Corefile"

# Storage: a default class with 100 local volumes. A claim's files are in $RUN/volumes/VOLUME.
{
  echo '{ "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": true, "metadata": { "name": "local", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } } }'
  for volume in v{1..100}; do
    mkdir -p "$RUN/volumes/$volume/lost+found"
    echo '{ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "'$volume'" }, "spec": { "storageClassName": "local",
      "capacity": { "storage": "20Gi" }, "accessModes": ["ReadWriteOnce"], "local": { "path": "'"$RUN/volumes/$volume"'" },
      "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "Exists" }] }] } } } }'
  done
} | kubectl create --validate=false -f - >/dev/null
await kubectl wait --for=condition=Ready node/node
await kubectl get serviceaccount default
await getent hosts kubernetes.default.svc.cluster.local
declare -p PATH KUBECONFIG KUBECACHEDIR HELM_{CACHE,CONFIG,DATA}_HOME RUN IMAGE RELEASED RELEASED_IMAGE >"$RUN/environment.part"
mv "$RUN"/environment{.part,}
say "the cluster is ready, with the image $IMAGE.tar"
status=0; "$@" || status=$?
exit $status # This is PID 1, so the kernel now ends every other process of the namespace.
