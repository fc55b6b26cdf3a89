"""What containers.sh checks. Each scenario has a namespace of its own."""

import itertools
import json
import os
import sys
import tarfile
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

import kubernetes
from kubernetes import (
    MACHINES,
    TOP,
    Json,
    core,
    create,
    get,
    kubectl,
    patch,
    run,
    secret,
    spawn,
    until,
)
from release import (
    KEYS,
    SET,
    Release,
    address,
    delete,
    follow_log,
    members,
    pods,
    redis,
    replace,
    shoal,
    status,
    uids,
)

PASSWORD = "of-at-least-16-bytes"
THREE = ["shoal-0", "shoal-1", "shoal-2"]


def image() -> tuple[str, list[str]]:
    """The name of the image, and the command of its health check."""
    with tarfile.open("shoal.image") as archive:
        read = lambda name: json.load(archive.extractfile(name) or sys.exit(f"{name} is no file"))
        [manifest] = read("manifest.json")
        return manifest["RepoTags"][0].split("/")[-1], read(manifest["Config"])["config"]["Healthcheck"]["Test"][1:]


def run_container(name: str, machine: str, variables: dict[str, str], memory: str, **fields: object) -> None:
    """As `docker run` would: the image gives the user, the volume and the health check. It gets the address of its machine."""
    tag, check = image()
    container = {
        "name": name,
        "image": tag,
        "env": [{"name": variable, "value": value} for variable, value in variables.items() if value is not None],
        "resources": {"limits": {"memory": memory}},
        "securityContext": {"readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
        "readinessProbe": {"exec": {"command": check}, "periodSeconds": 2, "timeoutSeconds": 10},
        **fields,
    }
    spec = {"containers": [container], "nodeName": machine, "hostNetwork": True, "automountServiceAccountToken": False}
    create(core("Pod", name, spec=spec))


def all_are_healthy() -> None:
    until("all containers are healthy", lambda: kubectl("wait", "--for=condition=Ready", "--timeout=0", "pods", "--all"))


def homes(slots: str) -> set[tuple[str, int]]:
    """The addresses in an answer to CLUSTER SLOTS, in JSON."""
    return {(node[0], node[1]) for _first, _last, *nodes in json.loads(slots) for node in nodes}


def the_image_serves() -> None:
    run_container("alone", "machine-a", {"SHOAL_PASSWORD": PASSWORD}, "512Mi")
    all_are_healthy()
    assert run("ps", "-C", "shoal", "-o", "uid=").split()[0] == "65532"
    assert redis(address("alone"), PASSWORD, "PING") == "PONG"
    assert redis(address("alone"), PASSWORD, "CONFIG", "GET", "maxmemory").split() == ["maxmemory", str(128 << 20)]
    kubectl("delete", "pod", "alone")


def compose_forms_a_cluster() -> None:
    variables = {"PATH": os.environ["PATH"], "SHOAL_PASSWORD": PASSWORD, "SHOAL_SECRET": PASSWORD[::-1]}
    config = run("docker-compose", "--file", TOP / "node/deploy/compose.yaml", "config", "--format=json", env=variables)
    services: dict[str, Json] = json.loads(config)["services"]
    machines = {host: name for name, host in MACHINES.items()}
    for name, service in services.items():
        assert service["image"] == image()[0]
        assert [volume["target"] for volume in service["volumes"]] == ["/var/lib/shoal"]
        machine = machines[service["networks"]["default"]["ipv4_address"]]
        run_container(name, machine, service["environment"], service["mem_limit"], args=service["command"])
    all_are_healthy()
    until("all services are members", lambda: members(status("shoal-1")) == dict.fromkeys(services, "up"))
    ports = {int(service["environment"]["SHOAL_CLUSTER_PORT"]): service["ports"] for service in services.values()}
    for port, published in ports.items():
        assert (port, str(port)) in [(it["target"], it["published"]) for it in published]
    slots = partial(redis, address("shoal-1"), PASSWORD, "--json", "CLUSTER", "SLOTS", port=17379)
    until("cluster clients are sent to the published ports", lambda: homes(slots()) == {("127.0.0.1", port) for port in ports})
    kubectl("delete", "pods", "--all")


def pods_start_in_any_order(order: str) -> None:
    """Each pod runs before DNS knows it. The first is replaced while it waits, and the last finds the cluster founded."""
    first, second, last = (f"shoal-{ordinal}" for ordinal in order)
    with kubernetes.pods_held_back() as admit:

        def start(pod: str, check: str) -> None:
            admit(pod)
            until(f"{pod} is {check}", partial(shoal, pod, "health", check))
            kubectl("label", "pod", pod, "named=yes")

        release = Release()
        patch("service/shoal-peers", "/spec/selector/named", "yes")
        until("all pods exist", lambda: len(pods()) == 3)
        start(first, "live")
        replace(first)
        start(first, "live")
        start(second, "live")
        until("two pods found the cluster", lambda: shoal(second, "health"))
        start(last, "ready")
    release.settled(3)
    release.remove()


def members_follow_the_replicas() -> None:
    release = Release("replicas=4", "monitoring.dashboard=true")
    zones = {node["node_id"]: f"machine-{node['zone']}" for node in release.settled(4)["nodes"]}
    assert zones == {name: pod["spec"]["nodeName"] for name, pod in pods().items()} and set(zones.values()) == set(MACHINES), zones
    token = {"Authorization": f"Bearer {release.secret['metrics-token']}"}
    assert b"shoal_ready 1" in urllib.request.urlopen(urllib.request.Request(f"http://{address('shoal-0')}:7380/metrics", None, token)).read()
    until("one pod may be evicted", lambda: get("poddisruptionbudget", "shoal")["status"]["disruptionsAllowed"] == 1)
    release.write()
    before = uids()
    release.upgrade("replicas=6")
    release.settled(6)
    assert before < uids(), "scaling restarted a pod"
    slots = partial(release.redis, "--json", "CLUSTER", "SLOTS", port=17379)
    # Three pods terminate at once, and then one returns with its old volume.
    for replicas in [3, 4]:
        release.scale(replicas)
        release.settled(replicas)
        release.check_keys()
        until("cluster clients are sent to all pods", lambda: homes(slots()) == {(address(pod), 17379) for pod in pods()})
        assert all(release.redis("-c", "GET", key, port=17379) == key for key in KEYS[:10])
    # A running pod that is removed joins again, perhaps before the command sees it gone. Each change takes three epochs.
    epoch = release.settled(4)["epoch"]
    try:
        shoal("shoal-0", "remove", "shoal-3")
    except AssertionError as error:
        assert "everything is as it was" in str(error)
    assert release.settled(4)["epoch"] >= epoch + 6
    release.remove()


def restarts_remove_nobody() -> None:
    # With more pods than owners, a member could leave.
    release = Release("replicas=4", tls=True)
    epoch = release.settled(4)["epoch"]
    release.write()
    before = uids()
    # The old pods write no snapshots, so the keys survive only if each new pod copies them in time.
    release.upgrade("storage.snapshots=true")
    assert release.settled(4)["epoch"] == epoch
    assert not before & uids() and secret("shoal") == release.secret
    release.check_keys()

    # A second pod does not stop while the first is missing.
    waiting, log = pods()["shoal-2"]["metadata"]["uid"], follow_log("shoal-2")
    with kubernetes.pods_held_back():
        replace("shoal-1")
        until("a pod is down", lambda: members(status("shoal-2"))["shoal-1"] == "down")
        delete("shoal-2")
        until("the second pod waits", lambda: "waits until it is safe" in log.read_text())
        assert release.redis("GET", KEYS[0], pod="shoal-2") == KEYS[0] and waiting in uids()
    release.settled(4)
    assert waiting not in uids()

    release.stop()
    release.scale(4)
    assert release.settled(4)["epoch"] == epoch
    release.check_keys()
    release.remove()


def pods_without_the_api_keep_their_keys() -> None:
    release = Release()
    epoch = release.settled(3)["epoch"]
    release.write()
    before, logs = uids(), [follow_log(pod) for pod in THREE]
    with kubernetes.pods_without_api():
        delete(*THREE)
        until("all pods are replaced", lambda: not before & uids())
        assert release.settled(3)["epoch"] == epoch
        release.check_keys()
    for log in logs:
        assert "cannot read the StatefulSet" in log.read_text() and "that is not safe" not in log.read_text(), log.read_text()
    release.remove()


def a_crashed_pod_restarts_without_the_api() -> None:
    release = Release()
    before = release.settled(3)
    release.write()
    with kubernetes.pods_without_api():
        kubernetes.crash("shoal-1")
        container = lambda: pods()["shoal-1"]["status"]["containerStatuses"][0]
        until("the pod is ready again", lambda: container()["restartCount"] == 1 and container()["ready"])
        after = release.settled(3)
        release.check_keys()
    assert "cannot read the zone" in kubectl("logs", "shoal-1")
    assert after["epoch"] == before["epoch"]
    assert [node["zone"] for node in after["nodes"]] == [node["zone"] for node in before["nodes"]]
    release.remove()


def a_drain_keeps_the_keys() -> None:
    release = Release()
    release.settled(3)
    release.write()
    machine = pods()["shoal-1"]["spec"]["nodeName"]
    try:
        kubectl("drain", machine)
        sys.exit("MEMBERS.md asks for a flag that a drain does not need")
    except AssertionError as error:
        assert "--delete-emptydir-data" in str(error)
    kubectl("drain", machine, "--delete-emptydir-data")
    until("the pod waits for its machine", lambda: pods()["shoal-1"]["status"]["phase"] == "Pending")
    assert release.redis("MGET", *KEYS, pod="shoal-0").split() == KEYS
    kubectl("uncordon", machine)
    release.settled(3)
    release.check_keys()
    release.remove()


def too_few_pods_stay_members() -> None:
    release = Release()
    epoch = release.settled(3)["epoch"]
    release.write()
    release.scale(1)
    until("one pod is left", lambda: list(pods()) == ["shoal-0"])
    until("the others are down", lambda: members(status("shoal-0")) == {"shoal-0": "up", "shoal-1": "down", "shoal-2": "down"})
    release.scale(3)
    assert release.settled(3)["epoch"] == epoch
    release.check_keys()
    release.remove()


def volumes_change_as_described() -> None:
    """The steps are those of values.yaml."""
    release = Release()
    release.settled(3)
    release.write()
    kubectl("delete", SET, "--cascade=orphan")
    release.upgrade("flash.gibibytes=1", "storage.size=4Gi")
    for pod in THREE:
        replace(pod)
        all_are_healthy()
        assert "flash" in [volume["name"] for volume in pods()[pod]["spec"]["volumes"]]
    release.settled(3)
    release.check_keys()
    release.remove()


def an_upgrade_keeps_what_was_scaled() -> None:
    with kubernetes.pods_held_back():
        release = Release()
        release.upgrade("replicas=4")
        assert get(SET)["spec"]["replicas"] == 4
        release.scale(5)
        for change in ["preStopSeconds=2", "preStopSeconds=3"]:
            release.upgrade(change)
            assert get(SET)["spec"]["replicas"] == 5
        release.upgrade("replicas=6", force=True)
        assert get(SET)["spec"]["replicas"] == 6
        release.remove()


def backups_outlast_the_release() -> None:
    release = Release(tls=True)
    release.settled(3)
    release.write()
    release.upgrade("backup.every=1h")
    until("there is a backup", lambda: ".rdb" in shoal("deployment/shoal-backup", "backup", "/backups", "--list"))
    release.remove()
    assert "deletionTimestamp" not in get("persistentvolumeclaim", "shoal-backup")["metadata"]


def an_uninstall_waits_for_nobody() -> None:
    """Helm deletes the account of the pods with the StatefulSet, so the API refuses them."""
    release = Release("terminationGracePeriodSeconds=120")
    release.settled(3)
    logs = [follow_log(pod) for pod in THREE]
    release.uninstall()
    for log in logs:
        assert "that is not safe" not in log.read_text(), f"a pod has waited for half of its grace period: {log.read_text()}"


def play(name: str, scenario: Callable[..., None], *arguments: str) -> None:
    began = time.monotonic()
    # Restricted pods cannot take the address of their machine.
    kubernetes.enter_namespace("-".join([name, *arguments]), "privileged" if name in ["image", "compose"] else "restricted")
    columns = "{.metadata.name} {.status.containerStatuses[*]['state','lastState'].terminated.exitCode}{'\\n'}"
    watch = spawn("exits", "kubectl", "get", "pods", "--watch", f"--output=jsonpath={columns}")
    scenario(*arguments)
    assert watch.poll() is None, Path("exits.log").read_text()
    watch.kill()
    exits = {(pod, code) for pod, *codes in map(str.split, Path("exits.log").read_text().splitlines()) for code in codes if code != "0"}
    assert exits == ({("shoal-1", "137")} if name == "crash" else set()), f"containers have failed: {exits}"
    print("ok:", scenario.__name__.replace("_", " "), *arguments, f"({time.monotonic() - began:.0f} s)", flush=True)


def describe() -> None:
    """Prints what helps to understand a failure."""
    for log in sorted(Path().glob("log-*/pods/*/*/*.log")):
        lines = [line for line in log.read_text().splitlines() if "cores::watchdog" not in line]
        print(f"--- {log.parents[1].name}", *lines[-12:], sep="\n", file=sys.stderr)
    print(kubectl("get", "pods", "--output=wide"), kubectl("events", "--types=Warning"), sep="\n", file=sys.stderr)


SCENARIOS: dict[str, Callable[..., None]] = {
    "image": the_image_serves,
    "compose": compose_forms_a_cluster,
    "orders": pods_start_in_any_order,
    "scaling": members_follow_the_replicas,
    "too-few": too_few_pods_stay_members,
    "restarts": restarts_remove_nobody,
    "no-api": pods_without_the_api_keep_their_keys,
    "crash": a_crashed_pod_restarts_without_the_api,
    "drain": a_drain_keeps_the_keys,
    "volumes": volumes_change_as_described,
    "upgrade": an_upgrade_keeps_what_was_scaled,
    "backups": backups_outlast_the_release,
    "uninstall": an_uninstall_waits_for_nobody,
}


def main(wanted: list[str]) -> None:
    if unknown := set(wanted) - set(SCENARIOS):
        sys.exit(f"error: {', '.join(unknown)}: the scenarios are {', '.join(SCENARIOS)}")
    orders = ["".join(order) for order in itertools.permutations("210")][: int(os.environ["ORDERS"])]
    kubernetes.start()
    try:
        for name in wanted:
            for arguments in [[order] for order in orders] if name == "orders" else [[]]:
                play(name, SCENARIOS[name], *arguments)
    except Exception:
        describe()
        raise


if __name__ == "__main__":
    main(sys.argv[1:] or list(SCENARIOS))
