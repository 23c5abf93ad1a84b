"""Runs a real Kubernetes of three machines on this one. Needs root, and the programs that `run` names.

    switch, 10.99.0.254 ── runs the control plane, the name server, and the test's clients
      ├── machine1, 10.99.0.1 ── pods in 10.244.1.0/24
      ├── machine2, 10.99.0.2 ── pods in 10.244.2.0/24
      └── machine3, 10.99.0.3 ── pods in 10.244.3.0/24

Switch and machines are the hosts of engines.py: processes in namespaces of their own, which end with the
test however it ends. No route leads out of these namespaces, so the cluster checks no permissions and can
pull no image. It has no load balancers and no network policies, and its volumes are made in advance.
"""

import contextlib
import functools
import json
import secrets
import shutil
import subprocess
import time
from pathlib import Path

from engines import ENVIRONMENT, Host, remove_groups, run, until

SWITCH = "10.99.0.254"
PODS = "10.244.0.0/16"
SERVICES = "10.96.0.0/16"
GROUPS = Path("/sys/fs/cgroup")
PAUSE_IMAGE = "localhost/pause:1"
PATIENCE_SECONDS = 300
# A volume is used only once, and each event of the trial takes at most two on a machine.
VOLUMES_PER_MACHINE = 12
# A kubelet writes these values for the whole computer, unless it reads them there. So it gets files instead.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}

# The answers stay valid for 5 s, as in k3s.
COREFILE = """
cluster.local in-addr.arpa {
    kubernetes cluster.local in-addr.arpa {
        kubeconfig kubeconfig trial
        ttl 5
    }
    cache 30
    loadbalance
}
. {
    template ANY ANY {
        rcode NXDOMAIN
    }
}
"""

CONTROL_PLANE = f"""
etcd --data-dir etcd --unsafe-no-fsync --logger zap &>etcd.log &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address {SWITCH} \
    --tls-cert-file server.pem --tls-private-key-file server.key --token-auth-file tokens \
    --service-account-key-file server.pem --service-account-signing-key-file server.key \
    --service-account-issuer trial --service-cluster-ip-range {SERVICES} \
    --kubelet-preferred-address-types InternalIP &>kube-apiserver.log &
until kubectl --kubeconfig kubeconfig --cache-dir cache get --raw /readyz; do sleep 1; done
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file ca.pem \
    --service-account-private-key-file server.key --flex-volume-plugin-dir plugins &>controllers.log &
kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 &>kube-scheduler.log &
coredns -conf Corefile &>coredns.log &
wait
"""

CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
# Inside a container, even root may not lower an OOM score.
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{directory}/cni"}}
"""

# The zeros keep kube-proxy from changing the computer's connection tracking and its own OOM score.
MACHINE = """
hostname {name}
mount --bind run /run
mount --bind lib /var/lib
mount --bind logs /var/log
for setting in {settings}; do mount --bind "kernel/$setting" "/proc/sys/$setting"; done
mount --make-rshared /
echo 1 >/proc/sys/net/ipv4/ip_forward
containerd --config containerd.toml &>containerd.log &
until ctr version; do sleep 1; done
kubelet --config kubelet.json --kubeconfig ../kubeconfig --node-ip {address} &>kubelet.log &
kube-proxy --kubeconfig ../kubeconfig --proxy-mode nftables --cluster-cidr {pods} --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 \
    &>kube-proxy.log &
wait
"""


class Cluster:
    """The switch with the control plane, and the machines."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.group = directory.name
        self.machines = [Machine(self, number) for number in (1, 2, 3)]
        self.addresses = [machine.address for machine in self.machines]
        self.environment = ENVIRONMENT | {"HOME": str(directory), "KUBECONFIG": f"{directory}/kubeconfig"}
        self.switch: Host | None = None

    def start(self) -> None:
        self.write_settings()
        namespaces = ["--net", "--pid", "--fork", "--kill-child"]
        self.switch = Host(self.directory, namespaces, f"cd {self.directory}; {CONTROL_PLANE}")
        configure(self.switch, "link set lo up", "link add lan up type bridge")
        configure(self.switch, f"address add {SWITCH}/24 dev lan")
        self.switch.begin()
        until("the API server answers", lambda: self.ask("get", "--raw", "/readyz"), seconds=PATIENCE_SECONDS)
        for machine in self.machines:
            machine.start()
        # The kube-proxy of that machine passes the clients' connections to the pods of a Service.
        configure(self.switch, f"route add {SERVICES} via {self.addresses[0]}")
        self.create_volumes()
        ready = ("wait", "--for=condition=Ready", *(f"node/{machine.name}" for machine in self.machines))
        until("the machines are ready", lambda: self.ask(*ready), seconds=PATIENCE_SECONDS)

    def write_settings(self) -> None:
        run(Path(__file__).parents[1] / "support/certify", self.directory, "kubernetes", SWITCH)
        token = secrets.token_hex(16)
        server = {"server": f"https://{SWITCH}:6443", "certificate-authority": f"{self.directory}/ca.pem"}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "trial", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "trial", "context": {"cluster": "trial", "user": "admin"}}],
            "current-context": "trial",
        }
        write(self.directory / "kubeconfig", json.dumps(kubeconfig))
        write(self.directory / "tokens", f"{token},admin,admin,system:masters\n")
        write(self.directory / "Corefile", COREFILE)

    def create_volumes(self) -> None:
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
        volumes = [machine.volume(n) for machine in self.machines for n in range(VOLUMES_PER_MACHINE)]
        items = {"apiVersion": "v1", "kind": "List", "items": [storage_class, *volumes]}
        self.kubectl("create", "--filename", "-", input=json.dumps(items))

    def import_image(self, archive: Path) -> None:
        for machine in self.machines:
            socket = machine.directory / "run/containerd/containerd.sock"
            run("ctr", "--address", socket, "--namespace", "k8s.io", "images", "import", archive)

    def kubectl(self, *words: str, **options: object) -> str:
        return run(*self.switch.client("kubectl", *words), env=self.environment, **options)

    def ask(self, *words: str) -> str | None:
        """Returns the output of kubectl, or `None` after a pause if it fails."""
        with contextlib.suppress(subprocess.CalledProcessError):
            return self.kubectl(*words)
        time.sleep(1)
        return None

    def end(self) -> None:
        for host in (*(machine.host for machine in self.machines), self.switch):
            if host:
                host.kill()
        # The control groups of killed containers remain, and are busy until their last process exits.
        for tree in hierarchies():
            until("the containers are gone", functools.partial(remove_groups, tree / self.group))
        shutil.rmtree(self.directory, ignore_errors=True)


class Machine:
    """A node of Kubernetes: containerd, a kubelet and kube-proxy."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster = cluster
        self.name = f"machine{number}"
        self.address = f"10.99.0.{number}"
        self.pods = f"10.244.{number}.0/24"
        self.directory = cluster.directory / self.name
        self.host: Host | None = None

    def start(self) -> None:
        self.write_settings()
        self.create_control_groups()
        script = MACHINE.format(
            name=self.name, address=self.address, pods=PODS, settings=" ".join(KERNEL_SETTINGS)
        )
        namespaces = ["--net", "--pid", "--fork", "--kill-child", "--mount", "--uts", "--ipc", "--mount-proc"]
        self.host = Host(self.directory, namespaces, f"cd {self.directory}; {script}")
        self.connect()
        self.host.begin()

    def connect(self) -> None:
        cable = f"link add {self.name} master lan up type veth peer name eth0 netns {self.host.process.pid}"
        configure(self.cluster.switch, cable, f"route add {self.pods} via {self.address}")
        configure(self.host, "link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0")
        configure(self.host, f"route add default via {SWITCH}")
        for other in self.cluster.machines:
            if other is not self:
                configure(self.host, f"route add {other.pods} via {other.address}")

    def write_settings(self) -> None:
        for name in ("run", "lib", "logs"):
            (self.directory / name).mkdir(parents=True)
        for name, value in KERNEL_SETTINGS.items():
            write(self.directory / "kernel" / name, f"{value}\n")
        addresses = {"type": "host-local", "subnet": self.pods, "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupRoot": f"/{self.cluster.group}/{self.name}",
            "clusterDNS": [SWITCH],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "volumePluginDir": "/var/lib/kubelet/volume-plugins",
            "makeIPTablesUtilChains": False,
            "failSwapOn": False,
            "oomScoreAdj": 0,
            # An image that the kubelet has removed cannot be pulled again.
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"nodefs.available": "100Mi"},
        }
        write(self.directory / "cni/pods.conflist", json.dumps(network))
        write(self.directory / "kubelet.json", json.dumps(kubelet))
        write(
            self.directory / "containerd.toml", CONTAINERD.format(pause=PAUSE_IMAGE, directory=self.directory)
        )

    def create_control_groups(self) -> None:
        """Each kubelet needs a root of its own, or it would remove the pods of the others."""
        for tree in hierarchies():
            for group in (tree / self.cluster.group, tree / self.cluster.group / self.name):
                group.mkdir(exist_ok=True)
                if tree == GROUPS:
                    # In version 2, a group has only the controllers that its parent passes on.
                    for controller in (group / "cgroup.controllers").read_text().split():
                        (group / "cgroup.subtree_control").write_text(f"+{controller}")
                elif (tree / "cpuset.cpus").exists():
                    # In version 1, a new set has no cores and no memory.
                    for name in ("cpuset.cpus", "cpuset.mems"):
                        (group / name).write_text((tree / name).read_text())

    def volume(self, number: int) -> dict[str, object]:
        """Creates a directory on this machine, and returns the manifest that offers it as a volume."""
        path = self.directory / f"volumes/{number}"
        path.mkdir(parents=True)
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.name]}
        spec = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        }
        metadata = {"name": f"{self.name}-{number}"}
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


def hierarchies() -> list[Path]:
    """The trees of control groups: one in version 2, and one for each controller in version 1."""
    if (GROUPS / "cgroup.controllers").exists():
        return [GROUPS]
    return [tree for tree in GROUPS.iterdir() if not tree.is_symlink()]


def configure(host: Host, *commands: str) -> None:
    """Runs these commands of `ip` in the host's network."""
    run(*host.inside("ip", "-batch", "-"), input="\n".join(commands) + "\n")


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, "utf-8")
