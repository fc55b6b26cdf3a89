"""A real API server with real controllers. This file plays the scheduler and the kubelet, and feeds DNS from EndpointSlices."""

import base64
import json
import re
import secrets
import signal
import ssl
import threading
import time
import urllib.request
from pathlib import Path

from runtime import HOST, Container, run, spawn, until

SERVER = f"https://{HOST}:6443"
ZONES = "abc"
CONTROLLERS = "statefulset,endpointslice,disruption,garbagecollector,pvc-protection"
# Like the kubelet's probes, it verifies no certificate.
http = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)


def certificate(name, *options):
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
        "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt", *options)


def server_certificate(name, subject):
    certificate(name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName={subject}",
                "-addext", "basicConstraints=CA:false")


class ControlPlane:
    def __init__(self):
        self.token = secrets.token_hex()
        certificate("ca")
        server_certificate("api", f"IP:{HOST}")
        Path("users").write_text(f"{self.token},admin,admin,system:masters\n")
        Path("kubeconfig").write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": "ca.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }))
        spawn("etcd", "etcd", "--unsafe-no-fsync")
        spawn("api", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={HOST}",
              "--tls-cert-file=api.crt", "--tls-private-key-file=api.key", "--token-auth-file=users",
              "--authorization-mode=RBAC", f"--service-account-issuer={SERVER}", "--service-account-key-file=api.crt",
              "--service-account-signing-key-file=api.key", "--service-cluster-ip-range=10.74.0.0/24")
        until("the API server is ready", lambda: http.open(f"{SERVER}/readyz", timeout=10))
        spawn("controllers", "kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0",
              f"--controllers={CONTROLLERS}")
        self.api("/api/v1/namespaces", {"metadata": {"name": "test", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def api(self, path, body=None, method=None):
        """A relative path is in the core group and the test's namespace."""
        url = SERVER + (path if path.startswith("/") else f"/api/v1/namespaces/test/{path}")
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
        return json.load(http.open(request, timeout=60))

    def helm(self, *arguments):
        run("helm", "--kubeconfig=kubeconfig", "--namespace=test", *arguments)

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.api(f"secrets/{name}")["data"].items()}


class Kubernetes(ControlPlane):
    def __init__(self, image):
        super().__init__()
        self.image = image
        # By name of the pod: those that run, those that must not start yet, and those that DNS must not know yet.
        self.containers, self.held, self.unresolved = {}, set(), set()
        self.terminating = {}
        for zone in ZONES:
            self.api("/api/v1/nodes", {"metadata": {"name": f"node-{zone}", "labels": {"topology.kubernetes.io/zone": zone}}})
        Path("hosts").touch()
        self.dns = spawn("dns", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                         "--local=/cluster.local/", f"--addn-hosts={Path('hosts').resolve()}")
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self):
        while True:
            for pod in self.api("pods")["items"]:
                metadata = pod["metadata"]
                if metadata["uid"] not in self.terminating:
                    if metadata["name"] in self.held:
                        continue
                    self.terminating[metadata["uid"]] = threading.Event()
                    threading.Thread(target=self.run_pod, args=[pod], daemon=True).start()
                if "deletionTimestamp" in metadata:
                    self.terminating[metadata["uid"]].set()
            self.publish_names()
            time.sleep(0.5)

    def publish_names(self):
        hosts = "".join(sorted(
            f"{pod['addresses'][0]} {pod['hostname']}.{part['metadata']['labels']['kubernetes.io/service-name']}.test.svc.cluster.local\n"
            for part in self.api("/apis/discovery.k8s.io/v1/namespaces/test/endpointslices")["items"]
            for pod in part["endpoints"] or []
            if pod["conditions"]["ready"] and "hostname" in pod and pod["hostname"] not in self.unresolved
        ))
        if hosts != Path("hosts").read_text():
            Path("hosts").write_text(hosts)
            self.dns.send_signal(signal.SIGHUP)

    def run_pod(self, pod):
        name, [spec] = pod["metadata"]["name"], pod["spec"]["containers"]
        node = "node-" + ZONES[int(name.split("-")[-1]) % len(ZONES)]
        self.api(f"pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": node}})
        container = self.containers[name] = self.start_container(pod, node)
        reported = None
        while not self.terminating[pod["metadata"]["uid"]].wait(0.5):
            assert container.process.poll() is None, f"{name} crashed: {Path(f'{name}.log').read_text()}"
            probes = ["readinessProbe"] if reported else ["readinessProbe", "startupProbe", "livenessProbe"]
            ready = all(passes(container, spec, probe) for probe in probes)
            if ready != reported:
                status = {"phase": "Running", "podIP": container.address, "conditions": [{"type": "Ready", "status": str(ready)}]}
                self.api(f"pods/{name}/status", {"status": status}, "PATCH")
                reported = ready
        time.sleep(spec["lifecycle"]["preStop"]["sleep"]["seconds"])
        container.stop(pod["spec"]["terminationGracePeriodSeconds"])
        del self.containers[name]
        self.api(f"pods/{name}", {"gracePeriodSeconds": 0}, "DELETE")

    def start_container(self, pod, node):
        name, [spec] = pod["metadata"]["name"], pod["spec"]["containers"]
        assert spec["image"] == self.image.name, spec["image"]
        container = Container(self.image, name)
        fields = {"metadata.name": name, "status.podIP": container.address, "spec.nodeName": node}
        variables = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": "6443"}
        for variable in spec["env"]:
            if "value" in variable:
                variables[variable["name"]] = variable["value"]
                continue
            [(kind, source)] = variable["valueFrom"].items()
            value = fields[source["fieldPath"]] if kind == "fieldRef" else self.secret(source["name"])[source["key"]]
            variables[variable["name"]] = value
        arguments = [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], argument) for argument in spec["args"]]
        claims = {}
        for mount in spec["volumeMounts"]:
            [volume] = [volume for volume in pod["spec"]["volumes"] if volume["name"] == mount["name"]]
            if claim := volume.get("persistentVolumeClaim"):
                claims[mount["mountPath"]] = self.api(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            elif "emptyDir" in volume:
                claims[mount["mountPath"]] = pod["metadata"]["uid"]
            else:
                for file, text in self.files(pod, volume).items():
                    container.write(f"{mount['mountPath']}/{file}", text)
        memory = int(spec["resources"]["limits"]["memory"].removesuffix("Gi")) << 30
        container.start(arguments, variables, claims, memory, "{runAsUser}:{runAsGroup}".format(**pod["spec"]["securityContext"]))
        return container

    def files(self, pod, volume):
        if "secret" in volume:
            return self.secret(volume["secret"]["secretName"])
        assert volume["name"].startswith("kube-api-access"), volume
        bound = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"]}}
        token = self.api(f"serviceaccounts/{pod['spec']['serviceAccountName']}/token", {"spec": bound})["status"]["token"]
        return {"token": token, "namespace": "test", "ca.crt": Path("ca.crt").read_text()}


def passes(container, spec, probe):
    try:
        if "exec" in spec[probe]:
            container.exec(*spec[probe]["exec"]["command"])
            return True
        get = spec[probe]["httpGet"]
        [port] = [port["containerPort"] for port in spec["ports"] if port["name"] == get["port"]]
        return http.open(f"{get['scheme']}://{container.address}:{port}{get['path']}", timeout=5).status == 200
    except (AssertionError, OSError):
        return False
