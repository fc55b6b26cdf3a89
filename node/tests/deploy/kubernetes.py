"""Kubernetes in the working directory: a control plane, DNS, and three machines, each a zone with a kubelet, containerd and kube-proxy.

It runs only in confine.sh, which also ends its processes.
"""

import base64
import gzip
import json
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
Json = dict[str, Any]

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[2]
PROGRAMS = TOP / "target/kubernetes"
# The control plane and the test. The machines have the addresses of compose.yaml.
HOST = "10.73.79.1"
MACHINES = {"machine-a": "10.73.79.11", "machine-b": "10.73.79.12", "machine-c": "10.73.79.13"}
PODS, SERVICES, API_SERVICE = "10.74.0.0/16", "10.75.0.0/24", "10.75.0.1"
ZONE = "topology.kubernetes.io/zone"
daemons: dict[str, subprocess.Popen[bytes]] = {}


def run(*command: str | Path, **options: Any) -> str:
    done = subprocess.run(command, capture_output=True, check=False, text=True, timeout=300, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return str(done.stdout).strip()


def spawn(log: str, *command: str | Path) -> subprocess.Popen[bytes]:
    with open(f"{log}.log", "w") as file:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)


def until(what: str, condition: Callable[[], T | None], seconds: int = 300) -> T:
    """Waits until the condition holds. One that fails does not hold yet."""
    deadline = time.monotonic() + seconds
    while True:
        last: object
        try:
            if result := condition():
                return result
            last = result
        except (AssertionError, LookupError, OSError) as error:
            last = error
        for name, daemon in daemons.items():
            assert daemon.poll() is None, f"{name} has ended: {Path(f'{name}.log').read_text()[-2000:]}"
        assert time.monotonic() < deadline, f"waited in vain until {what}: {last!r}"
        time.sleep(0.5)


def kubectl(*arguments: str) -> str:
    return run("kubectl", *arguments)


def get(*arguments: str) -> Json:
    return dict(json.loads(kubectl("get", "--output=json", *arguments)))


def create(*objects: Json) -> None:
    run("kubectl", "create", "--filename=-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def core(kind: str, name: str, **fields: object) -> Json:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}


def patch(name: str, path: str, value: object) -> None:
    kubectl("patch", name, "--type=json", "--patch", json.dumps([{"op": "add", "path": path, "value": value}]))


def secret(name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in get("secret", name)["data"].items()}


def enter_namespace(name: str, security: str) -> None:
    """Makes a namespace that enforces this level of Pod Security, and in which kubectl and Helm work from now on."""
    kubectl("create", "namespace", name)
    kubectl("label", "namespace", name, f"pod-security.kubernetes.io/enforce={security}")
    kubectl("config", "set-context", "--current", f"--namespace={name}")
    until("it has an account", lambda: get("serviceaccount", "default"))


def certificate(name: str, *options: str) -> None:
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
        "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *options)


def server_certificate(name: str, subject: str) -> None:
    certificate(name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName={subject}",
                "-addext", "basicConstraints=CA:false")


def crash(pod: str) -> None:
    """Kills the process of a pod behind the back of Kubernetes."""
    found = get("pod", pod)
    container = found["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    run("ctr", f"--address={found['spec']['nodeName']}/containerd.sock", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", container)


@contextmanager
def pods_without_api() -> Iterator[None]:
    """Drops what pods send to the API server, as an egress policy does. Kubelets still reach it."""
    rule = f"type filter hook input priority 0; ip saddr {PODS} tcp dport 6443 drop;"
    run("nft", f"table ip egress {{ chain api {{ {rule} }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table ip egress")


@contextmanager
def pods_held_back() -> Iterator[Callable[[str], None]]:
    """New pods get no machine, except those whose names are given to the function that this yields."""
    kubectl("taint", "nodes", "--all", "held:NoSchedule")
    try:
        yield lambda pod: patch(f"pod/{pod}", "/spec/tolerations/-", {"key": "held", "operator": "Exists"})
    finally:
        kubectl("taint", "nodes", "--all", "held-")


def make_packages() -> None:
    """The chart, and the images that machines load: Shoal's, and the one whose process keeps the namespaces of a pod."""
    shutil.copy(PROGRAMS / "etc/containers/policy.json", directory(".config/containers"))
    # buildah looks for netavark even if it needs no network.
    os.environ["CONTAINERS_HELPER_BINARY_DIR"] = str(PROGRAMS / "debian/usr/lib/podman")
    run(TOP / "node/deploy/package.sh", "image", "chart", env={**os.environ, "OUT": ".", "COMPRESSION": "1"})
    [image] = Path().glob("shoal-*-image-*.tar.gz")
    Path("shoal.image").write_bytes(gzip.decompress(image.read_bytes()))
    context = directory("pause")
    shutil.copy(PROGRAMS / "bin/catatonit", context)
    (context / "Containerfile").write_text('FROM scratch\nCOPY catatonit /\nENTRYPOINT ["/catatonit", "-P"]\n')
    run("buildah", "--storage-driver=vfs", "bud", "--isolation=chroot", "--tag=docker-archive:pause.image:pause:test", context)


def directory(name: str) -> Path:
    Path(name).mkdir(parents=True)
    return Path(name).resolve()


def start_control_plane() -> None:
    token, server = secrets.token_hex(), f"https://{HOST}:6443"
    certificate("ca")
    server_certificate("api", f"IP:{HOST},IP:{API_SERVICE}")
    Path("users").write_text(f"{token},admin,admin,system:masters\n")
    Path("kubeconfig").write_text(json.dumps({
        "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": str(Path("ca.crt").resolve())}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }))
    os.environ["KUBECONFIG"] = str(Path("kubeconfig").resolve())
    daemons["etcd"] = spawn("etcd", "etcd", "--unsafe-no-fsync")
    daemons["api"] = spawn(
        "api", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={HOST}", "--tls-cert-file=api.crt",
        "--tls-private-key-file=api.key", "--token-auth-file=users", "--authorization-mode=RBAC", f"--service-account-issuer={server}",
        "--service-account-key-file=api.crt", "--service-account-signing-key-file=api.key", f"--service-cluster-ip-range={SERVICES}",
        "--kubelet-client-certificate=api.crt", "--kubelet-client-key=api.key", "--kubelet-preferred-address-types=InternalIP")
    until("the API server is ready", lambda: kubectl("get", "--raw=/readyz"))
    alone = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    daemons["controllers"] = spawn("controllers", "kube-controller-manager", *alone, "--root-ca-file=ca.crt",
                                   "--flex-volume-plugin-dir=/run/plugins")
    daemons["scheduler"] = spawn("scheduler", "kube-scheduler", *alone)
    Path("Corefile").write_text(". {\n  kubernetes cluster.local {\n    kubeconfig kubeconfig test\n  }\n}\n")
    daemons["dns"] = spawn("dns", "coredns")


def start_machine(name: str, address: str, pods: str) -> None:
    home = directory(name)
    # Negative scores would make the machine's other processes the first victims of the OOM killer.
    (home / "containerd.toml").write_text(f"""
        version = 2
        grpc.address = "{home}/containerd.sock"
        [plugins."io.containerd.internal.v1.opt"]
        path = "/run/opt"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "pause:test"
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni.bin_dir = "{PROGRAMS}/lib/cni"
        cni.conf_dir = "{home}"
    """)
    addresses = {"type": "host-local", "ranges": [[{"subnet": pods}]], "routes": [{"dst": "0.0.0.0/0"}]}
    files = {
        "0.conflist": {"name": "test", "cniVersion": "1.0.0", "plugins": [{"type": "ptp", "ipam": addresses}]},
        "kubelet.json": {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{home}/containerd.sock",
            "authentication": {"webhook": {"enabled": False}, "x509": {"clientCAFile": str(home.parent / "ca.crt")}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [HOST],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "volumePluginDir": "/run/plugins",
            "makeIPTablesUtilChains": False,
            "oomScoreAdj": 0,
            "failCgroupV1": False,
            "failSwapOn": False,
            # A disk that others have filled costs neither pods nor images.
            "evictionHard": {"nodefs.available": "0%"},
            "imageGCHighThresholdPercent": 100,
        },
        "proxy.json": {
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            "clientConnection": {"kubeconfig": os.environ["KUBECONFIG"]},
            "mode": "nftables",
            "clusterCIDR": PODS,
            "oomScoreAdj": 0,
            # All namespaces share the size of this table.
            "conntrack": {"maxPerCore": 0},
        },
    }
    for file, settings in files.items():
        (home / file).write_text(json.dumps(settings))
    daemons[name] = spawn(name, HERE / "confine.sh", HERE / "machine.sh", name, address, HOST)
    run("ip", "route", "add", pods, "via", address)


def make_volumes(count: int) -> None:
    """So many on each machine. Each serves one claim, and keeps its pod in its zone, as the disk of a cloud does."""
    create({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    })
    for machine in MACHINES:
        there = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Ti"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [there]}},
            "storageClassName": "local",
        }
        names = [f"{machine}-{number}" for number in range(count)]
        create(*(core("PersistentVolume", name, spec={**spec, "local": {"path": str(directory(f"volumes/{name}"))}}) for name in names))


def start() -> None:
    assert os.getppid() == 1 and not os.access("/proc/sys/vm/swappiness", os.W_OK), "this runs only in confine.sh"
    make_packages()
    run("ip", "-batch", "-", input=f"link add machines address 02:00:00:00:00:01 up type bridge\naddress add {HOST}/24 dev machines\n")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    Path("network").touch()
    run("mount", "--bind", "/proc/self/ns/net", "network")
    start_control_plane()
    for number, (name, address) in enumerate(MACHINES.items()):
        start_machine(name, address, PODS.replace(".0.0/16", f".{number}.0/24"))
    run("ip", "route", "add", SERVICES, "via", MACHINES["machine-a"])
    make_volumes(40)
    for name in MACHINES:
        until(f"{name} is ready", partial(kubectl, "wait", "--for=condition=Ready", "--timeout=0", f"node/{name}"))
        kubectl("label", "node", name, f"{ZONE}={name.removeprefix('machine-')}")
