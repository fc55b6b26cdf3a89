"""What containers.sh checks. The working directory holds the packages."""

import glob
import itertools
import json
import os
import sys
import threading
import time
import traceback
import urllib.request
from functools import partial
from pathlib import Path

from kubernetes import ZONES, Kubernetes, http, server_certificate
from runtime import Container, Image, finish, make_bridge, run, until

PASSWORD = "of-at-least-16-bytes"
JOBS = threading.Semaphore(int(os.environ.get("JOBS", "1")))
KEYS = [f"key-{number}" for number in range(200)]


def redis(container, password, *command):
    return run("redis-cli", "-h", container.address, "-p", "7379", "-a", password, *command)


def members(status):
    return {node["node_id"]: node["state"] for node in status["nodes"] if node["role"] == "member"}


class Release:
    """An installation of the chart."""

    def __init__(self, kubernetes, name, *values, tls=False):
        self.kubernetes, self.name, self.redis_options = kubernetes, name, []
        self.path = f"/apis/apps/v1/namespaces/test/statefulsets/{name}"
        if tls:
            server_certificate("tls", f"DNS:{name}.test.svc")
            files = {file: Path(file).read_text() for file in ["tls.crt", "tls.key", "ca.crt"]}
            kubernetes.api("secrets", {"metadata": {"name": "tls"}, "stringData": files})
            values += ("tlsSecret=tls", "settings.tls_client_ca_file=/run/shoal/tls/ca.crt")
            self.redis_options = ["--tls", "--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"]
        self.set("preStopSeconds=1", "settings.read_consistency=QUORUM", "settings.write_consistency=QUORUM",
                 "settings.request_timeout=30s", f"settings.vnodes={os.environ.get('VNODES', '16')}", *values)
        self.secret = kubernetes.secret(name)

    def set(self, *values):
        self.kubernetes.helm("upgrade", "--install", "--reuse-values", self.name, *glob.glob("*.tgz"), "--set", ",".join(values))

    def scale(self, replicas):
        """As `kubectl scale` does."""
        self.kubernetes.api(f"{self.path}/scale", {"spec": {"replicas": replicas}}, "PATCH")

    def pod(self, ordinal):
        return self.kubernetes.containers[f"{self.name}-{ordinal}"]

    def addresses(self):
        return {pod.address for pod in list(self.kubernetes.containers.values()) if pod.name.startswith(f"{self.name}-")}

    def shoal(self, ordinal, *command):
        return self.pod(ordinal).exec("shoal", *command)

    def redis(self, ordinal, *command):
        return redis(self.pod(ordinal), self.secret["password"], *self.redis_options, *command)

    def settled(self, replicas):
        """Waits until the rollout is over and all pods agree that they are the members. Returns the status of one."""

        def agreed():
            found = self.kubernetes.api(self.path)
            assert found["status"]["observedGeneration"] == found["metadata"]["generation"]
            assert all(found["status"][count] == replicas for count in ["replicas", "readyReplicas", "updatedReplicas"]), found["status"]
            rings = set()
            for ordinal in range(replicas):
                status = json.loads(self.shoal(ordinal, "status", "--json"))
                assert members(status) == {f"{self.name}-{n}": "up" for n in range(replicas)}, members(status)
                assert (status["phase"], status["replicas"]) == (3, 3)
                rings.add((status["cluster_id"], status["epoch"]))
            return len(rings) == 1 and status

        return until(f"{self.name} has {replicas} members", agreed)

    def write(self):
        assert self.redis(0, "MSET", *(word for key in KEYS for word in (key, key))) == "OK"

    def check_keys(self):
        values = self.redis(1, "MGET", *KEYS)
        assert values.split() == KEYS, values

    def uninstall(self):
        self.kubernetes.helm("uninstall", self.name)
        until(f"the pods of {self.name} are gone", lambda: not self.addresses())
        until("its volumes are gone", lambda: self.name not in str(self.kubernetes.api("persistentvolumeclaims")))


def the_image_serves(image):
    container = Container(image, "shoal-alone")
    container.start([], {"SHOAL_PASSWORD": PASSWORD}, dict.fromkeys(image.config["Volumes"], "alone"), memory=512 << 20)
    until("the container is healthy", container.check_health)
    assert "\nUid:\t65532\t" in Path(f"/proc/{container.process.pid}/status").read_text()
    assert redis(container, PASSWORD, "PING") == "PONG"
    assert redis(container, PASSWORD, "CONFIG", "GET", "maxmemory").split() == ["maxmemory", str(128 << 20)]
    container.stop()


def compose_forms_a_cluster(image):
    file = Path(__file__).parents[3] / "node/deploy/compose.yaml"
    variables = {"PATH": os.environ["PATH"], "SHOAL_PASSWORD": PASSWORD, "SHOAL_SECRET": PASSWORD[::-1]}
    services = json.loads(run("docker-compose", "-f", file, "config", "--format=json", env=variables))["services"]
    containers = [Container(image, name, service["networks"]["default"]["ipv4_address"]) for name, service in services.items()]
    for container, service in zip(containers, services.values()):
        assert service["image"] == image.name
        volumes = {volume["target"]: volume["source"] for volume in service["volumes"]}
        container.start(service["command"], service["environment"], volumes, service["mem_limit"])
    until("all services are healthy", lambda: all(container.check_health() for container in containers))
    status = lambda: json.loads(containers[0].exec("shoal", "status", "--json"))
    until("all services are members", lambda: members(status()) == dict.fromkeys(services, "up"))
    for container in containers:
        container.stop()


def pods_start_in_any_order(kubernetes, order):
    """Each pod runs before DNS knows it. The first is replaced while it waits, and the last finds the cluster founded."""
    name = "shoal-" + "".join(order)
    first, second, last = order
    pods = {ordinal: f"{name}-{ordinal}" for ordinal in order}
    kubernetes.held.update(pods.values())
    kubernetes.unresolved.update(pods.values())
    release = Release(kubernetes, name)
    for ordinal, check in [(first, "live"), (second, "live"), (last, "ready")]:
        kubernetes.held.remove(pods[ordinal])
        until(f"{pods[ordinal]} is {check}", partial(release.shoal, ordinal, "health", check))
        kubernetes.unresolved.remove(pods[ordinal])
        if ordinal == first:
            old = release.pod(first)
            kubernetes.api(f"pods/{pods[first]}", method="DELETE")
            until("the first pod is replaced", lambda old=old: release.pod(first) is not old)
        if ordinal == second:
            until(f"two pods found {name}", lambda: release.shoal(second, "health"))
    release.settled(3)
    release.uninstall()


def members_follow_the_replicas(kubernetes):
    release = Release(kubernetes, "shoal-scaling", "replicas=4", "monitoring.dashboard=true")
    status = release.settled(4)
    assert [node["zone"] for node in status["nodes"]] == [*ZONES, ZONES[0]], status
    token = {"Authorization": f"Bearer {release.secret['metrics-token']}"}
    assert b"shoal_ready 1" in http.open(urllib.request.Request(f"http://{release.pod(0).address}:7380/metrics", None, token)).read()
    budget = f"/apis/policy/v1/namespaces/test/poddisruptionbudgets/{release.name}"
    until("one pod may be evicted", lambda: kubernetes.api(budget)["status"]["disruptionsAllowed"] == 1)
    release.write()
    before = release.addresses()
    release.set("replicas=6")
    release.settled(6)
    assert before < release.addresses(), "scaling restarted a pod"
    # Three pods terminate at once, and then one returns with its old volume.
    for replicas in [3, 4]:
        release.scale(replicas)
        release.settled(replicas)
        release.check_keys()
    # A running pod that is removed joins again, perhaps before the command sees it gone. Each change takes three epochs.
    epoch = release.settled(4)["epoch"]
    try:
        release.shoal(0, "remove", release.pod(3).name)
    except AssertionError as error:
        assert "everything is as it was" in str(error)
    assert release.settled(4)["epoch"] >= epoch + 6
    release.uninstall()


def restarts_remove_nobody(kubernetes):
    # With more pods than owners, a member could leave.
    release = Release(kubernetes, "shoal-restarts", "replicas=4", tls=True)
    epoch = release.settled(4)["epoch"]
    release.write()
    before = release.addresses()
    # The old pods write no snapshots, so the keys survive only if each new pod copies them in time.
    release.set("storage.snapshots=true")
    assert release.settled(4)["epoch"] == epoch
    assert not before & release.addresses() and kubernetes.secret(release.name) == release.secret
    release.check_keys()

    # A second pod does not stop while the first is missing.
    missing, waiting = release.pod(1), release.pod(2)
    kubernetes.api(f"pods/{missing.name}", method="DELETE")
    kubernetes.held.add(missing.name)
    until("a pod is down", lambda: members(json.loads(release.shoal(2, "status", "--json")))[missing.name] == "down")
    log = Path(f"{waiting.name}.log")
    known = len(log.read_text())
    kubernetes.api(f"pods/{waiting.name}", method="DELETE")
    until("the second pod waits", lambda: "waits until it is safe" in log.read_text()[known:])
    assert release.redis(2, "GET", KEYS[0]) == KEYS[0] and release.pod(2) is waiting
    kubernetes.held.remove(missing.name)
    until("the second pod is replaced", lambda: release.pod(2) is not waiting)
    release.settled(4)

    release.scale(0)
    until("all pods are gone", lambda: not release.addresses())
    release.scale(4)
    assert release.settled(4)["epoch"] == epoch
    release.check_keys()
    release.uninstall()


def fail(kind, error, trace, _thread=None):
    """Ends the test from any thread."""
    for log in sorted(Path().glob("*.log")):
        print(f"--- {log}", *log.read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
    traceback.print_exception(kind, error, trace)
    finish(1)


def play(scenario, *arguments):
    with JOBS:
        began = time.monotonic()
        scenario(*arguments)
    print("ok:", scenario.__name__.replace("_", " "), *arguments[1:], f"({time.monotonic() - began:.0f} s)", flush=True)


def main(wanted):
    sys.excepthook, threading.excepthook = fail, lambda failure: fail(*failure)
    make_bridge()
    image = Image()
    kubernetes = None if set(wanted) <= {"image", "compose"} else Kubernetes(image)
    orders = itertools.islice(itertools.permutations("210"), int(os.environ.get("ORDERS", "6")))
    scenarios = {
        "image": [(the_image_serves, image)],
        "compose": [(compose_forms_a_cluster, image)],
        "orders": [(pods_start_in_any_order, kubernetes, "".join(order)) for order in orders],
        "scaling": [(members_follow_the_replicas, kubernetes)],
        "restarts": [(restarts_remove_nobody, kubernetes)],
    }
    threads = [threading.Thread(target=play, args=scenario) for name in wanted for scenario in scenarios[name]]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    finish(0)


main(sys.argv[1:] or ["restarts", "scaling", "orders", "compose", "image"])
