"""What upgrades.sh checks."""

import os

from kubernetes import ControlPlane
from runtime import finish, make_bridge, until

SET = "/apis/apps/v1/namespaces/test/statefulsets/shoal"


def upgrade(*values, options=()):
    plane.helm("upgrade", "--install", "--reuse-values", "shoal", os.environ["CHART"], "--set", ",".join(values), *options)


def ready_pods():
    """Reports all pods as ready, as a kubelet would. Returns whether each has flash, by name."""
    pods = plane.api("pods")["items"]
    for pod in pods:
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        plane.api(f"pods/{pod['metadata']['name']}/status", {"status": status}, "PATCH")
    return {pod["metadata"]["name"]: any(it["name"] == "flash" for it in pod["spec"]["volumes"]) for pod in pods}


def volumes_change_as_described():
    upgrade("replicas=3")
    until("three pods run", lambda: len(ready_pods()) == 3)
    plane.api(SET, {"propagationPolicy": "Orphan"}, "DELETE")
    until("the set is gone", lambda: not plane.api(SET.removesuffix("/shoal"))["items"])
    upgrade("flash.gibibytes=50", "storage.size=4Gi")
    for name in ["shoal-0", "shoal-1", "shoal-2"]:
        if not ready_pods().get(name, True):
            plane.api(f"pods/{name}", method="DELETE")
        until(f"{name} has flash", lambda name=name: ready_pods().get(name))
    until("all are updated", lambda: ready_pods() and plane.api(SET)["status"].get("updatedReplicas") == 3)


def an_upgrade_keeps_what_was_scaled():
    upgrade("replicas=4")
    assert plane.api(SET)["spec"]["replicas"] == 4
    plane.api(f"{SET}/scale", {"spec": {"replicas": 5}}, "PATCH")
    for change in ["preStopSeconds=2", "preStopSeconds=3"]:
        upgrade(change)
        assert plane.api(SET)["spec"]["replicas"] == 5
    upgrade("replicas=6", options=["--force-conflicts"])
    assert plane.api(SET)["spec"]["replicas"] == 6


def backups_outlast_the_release():
    upgrade("backup.every=1h", "tlsSecret=tls")
    pod = plane.api("/apis/apps/v1/namespaces/test/deployments/shoal-backup")["spec"]["template"]
    # The namespace admits only restricted pods.
    plane.api("pods?dryRun=All", {**pod, "metadata": {"name": "backup"}, "spec": {**pod["spec"], "serviceAccountName": "shoal"}})
    plane.helm("uninstall", "shoal")
    assert "deletionTimestamp" not in plane.api("persistentvolumeclaims/shoal-backup")["metadata"]


make_bridge()
plane = ControlPlane()
for check in [volumes_change_as_described, an_upgrade_keeps_what_was_scaled, backups_outlast_the_release]:
    check()
    print("ok:", check.__name__.replace("_", " "), flush=True)
finish(0)
