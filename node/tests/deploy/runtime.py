"""A small container runtime: the image as a read-only root, its user, and a network namespace on one bridge."""

import glob
import itertools
import json
import os
import shlex
import subprocess
import tarfile
import threading
import time
from pathlib import Path

HOST = "10.73.0.1"
numbers = itertools.count(2)
processes = []


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=180, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def spawn(name, *command):
    with open(f"{name}.log", "a") as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    processes.append(process)
    return process


def finish(code):
    # Threads fail once their processes are gone.
    threading.excepthook = lambda _: None
    for process in processes:
        process.kill()
        process.wait()
    os._exit(code)


def until(what, condition, seconds=150):
    """Waits until the condition holds. One that fails does not hold yet."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := condition():
                return last
        except (AssertionError, LookupError, OSError) as error:
            last = error
        assert time.monotonic() < deadline, f"waited in vain until {what}: {last!r}"
        time.sleep(0.5)


def make_bridge():
    run("ip", "-batch", "-", input=f"link add pods address 02:00:00:00:00:01 up type bridge\naddr add {HOST}/16 dev pods\n")


class Image:
    """The image in the working directory, unpacked."""

    def __init__(self):
        with tarfile.open(*glob.glob("shoal-*-image-*.tar.gz")) as archive:
            [manifest] = json.load(archive.extractfile("manifest.json"))
            self.config = json.load(archive.extractfile(manifest["Config"]))["config"]
            self.name = manifest["RepoTags"][0].split("/")[-1]
            for layer in manifest["Layers"]:
                tarfile.open(fileobj=archive.extractfile(layer)).extractall("image", numeric_owner=True)


class Container:
    def __init__(self, image, name, address=None):
        number = next(numbers)
        self.image, self.name, self.id = image, name, f"c{number}"
        self.address = address or f"10.73.0.{number}"
        run("cp", "-al", "image", self.id)
        self.write("/etc/resolv.conf", f"nameserver {HOST}\n")
        run("ip", "netns", "add", self.id)
        run("ip", "link", "add", self.id, "master", "pods", "up", "type", "veth", "peer", "eth0", "netns", self.id)
        run("ip", "-n", self.id, "-batch", "-", input=f"addr add {self.address}/16 dev eth0\nlink set eth0 up\nlink set lo up\n")

    def write(self, path, text):
        file = Path(self.id + path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.write_text(text)

    def start(self, arguments, variables, volumes, memory="max", user=None):
        """`volumes` maps paths to names. The memory limit is shown, not enforced."""
        config, root = self.image.config, self.id
        self.write("/sys/fs/cgroup/memory.max", f"{memory}\n")
        variables = config["Env"] + [f"{name}={value}" for name, value in variables.items()]
        uid, gid = (user or config["User"]).split(":")
        self.enter = ["env", "-i", *variables, "/usr/bin/unshare", "--root", root, "--setuid", uid, "--setgid", gid]
        steps = [f"mkdir -p {root}/proc", f"mount -o bind,ro {root} {root}", f"mount -t proc proc {root}/proc"]
        for path, name in volumes.items():
            steps += [f"cp -anT image{path} {name}.volume", f"mount --bind {name}.volume {root}{path}"]
        steps.append("exec " + shlex.join(self.enter + config["Entrypoint"] + (arguments or config["Cmd"])))
        self.process = spawn(self.name, "nsenter", f"--net=/run/netns/{self.id}", "unshare", "-m", "sh", "-ec", "\n".join(steps))

    def exec(self, *command):
        return run("nsenter", f"--net=/run/netns/{self.id}", *self.enter, *command)

    def check_health(self):
        return self.exec(*self.image.config["Healthcheck"]["Test"][1:])

    def stop(self, seconds=30):
        self.process.terminate()
        assert self.process.wait(seconds) == 0, f"{self.name} exited with {self.process.returncode}"
        run("ip", "link", "delete", self.id)
