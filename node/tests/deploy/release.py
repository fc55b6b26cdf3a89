"""An installation of the chart, and what users do with it."""

import json
import os
from pathlib import Path

from kubernetes import Json, get, kubectl, run, secret, server_certificate, spawn, until

KEYS = [f"key-{number}" for number in range(200)]
SET = "statefulset/shoal"


def shoal(pod: str, *command: str) -> str:
    return kubectl("exec", pod, "--", "shoal", *command)


def status(pod: str) -> Json:
    return dict(json.loads(shoal(pod, "status", "--json")))


def members(of: Json) -> dict[str, str]:
    return {node["node_id"]: node["state"] for node in of["nodes"] if node["role"] == "member"}


def redis(address: str, password: str, *command: str, port: int = 7379) -> str:
    return run("redis-cli", "-h", address, "-p", str(port), "-a", password, *command)


def pods() -> dict[str, Json]:
    """The pods of the StatefulSet, by name."""
    return {pod["metadata"]["name"]: pod for pod in get("pods", "--selector=app.kubernetes.io/name=shoal")["items"]}


def uids() -> set[str]:
    return {pod["metadata"]["uid"] for pod in pods().values()}


def address(pod: str) -> str:
    return str(get("pod", pod)["status"]["podIP"])


def delete(*names: str) -> None:
    kubectl("delete", "pod", "--wait=false", *names)


def replace(pod: str) -> None:
    old = pods()[pod]["metadata"]["uid"]
    delete(pod)
    until(f"{pod} is replaced", lambda: pods()[pod]["metadata"]["uid"] != old)


def follow_log(pod: str) -> Path:
    """A file with the log of the pod's present container, which outlasts it."""
    name = get("pod", pod)["metadata"]["uid"]
    spawn(name, "kubectl", "logs", "--follow", pod)
    log = Path(f"{name}.log")
    until(f"the log of {pod} arrives", log.read_text)
    return log


class Release:
    """The release `shoal` in the current namespace."""

    def __init__(self, *values: str, tls: bool = False) -> None:
        self.redis_options = []
        if tls:
            namespace = get("serviceaccount", "default")["metadata"]["namespace"]
            server_certificate("tls", f"DNS:shoal.{namespace}.svc")
            kubectl("create", "secret", "generic", "tls", "--from-file=tls.crt,tls.key,ca.crt")
            values += ("tlsSecret=tls", "settings.tls_client_ca_file=/run/shoal/tls/ca.crt")
            self.redis_options = ["--tls", "--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"]
        self.upgrade("preStopSeconds=1", "settings.read_consistency=QUORUM", "settings.write_consistency=QUORUM",
                     "settings.request_timeout=30s", f"settings.vnodes={os.environ['VNODES']}", *values)
        self.secret = secret("shoal")

    def upgrade(self, *values: str, force: bool = False) -> None:
        options = ["--install", "--reuse-values", f"--force-conflicts={force}", "--set", ",".join(values)]
        run("helm", "upgrade", "shoal", *Path().glob("*.tgz"), *options)

    def scale(self, replicas: int) -> None:
        kubectl("scale", SET, f"--replicas={replicas}")

    def redis(self, *command: str, pod: str | None = None, port: int = 7379) -> str:
        """Without a pod, through the Service."""
        host = address(pod) if pod else get("service", "shoal")["spec"]["clusterIP"]
        return redis(host, self.secret["password"], *self.redis_options, *command, port=port)

    def settled(self, replicas: int) -> Json:
        """Waits until the rollout is over and all pods agree that they are the members. Returns the status of one."""
        names = [f"shoal-{ordinal}" for ordinal in range(replicas)]

        def agreed() -> Json:
            found = get(SET)
            assert found["status"]["observedGeneration"] == found["metadata"]["generation"]
            assert all(found["status"][count] == replicas for count in ["replicas", "readyReplicas", "updatedReplicas"]), found["status"]
            assert not any("deletionTimestamp" in pod["metadata"] for pod in pods().values())
            views = [status(name) for name in names]
            for view in views:
                assert members(view) == dict.fromkeys(names, "up"), members(view)
                assert (view["phase"], view["replicas"]) == (3, 3)
            assert len({(view["cluster_id"], view["epoch"]) for view in views}) == 1
            assert self.redis("PING") == "PONG"
            return views[0]

        return until(f"the cluster has {replicas} members", agreed)

    def write(self) -> None:
        assert self.redis("MSET", *(word for key in KEYS for word in (key, key)), pod="shoal-0") == "OK"

    def check_keys(self) -> None:
        values = self.redis("MGET", *KEYS, pod="shoal-1")
        assert values.split() == KEYS, values

    def stop(self) -> None:
        self.scale(0)
        until("all pods are gone", lambda: not pods())

    def uninstall(self) -> None:
        run("helm", "uninstall", "shoal")
        until("all pods are gone", lambda: not get("pods")["items"])
        until("their volumes are gone", lambda: "state-" not in kubectl("get", "persistentvolumeclaims"))

    def remove(self) -> None:
        self.stop()
        self.uninstall()
