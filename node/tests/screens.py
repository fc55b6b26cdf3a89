#!/usr/bin/env python3
"""Checks `shoal top` in a real terminal and the cluster page in a real browser. Needs tmux, and Chromium or Chrome.

    node/tests/screens.py [--pictures docs/images]      SHOAL names the command, by default target/debug/shoal

One client floods a key, one reads a huge value, and then an owner freezes. With --pictures it takes the manual's pictures instead.
"""

import argparse
import contextlib
import html
import http.client
import http.server
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))
from lib.harness.nodes import Machine, built, whole
from lib.harness.resp import PATIENCE
from lib.harness.wait import wait_for

SHOAL = built("debug")
BROWSER = shutil.which("chromium") or shutil.which("google-chrome")
# A terminal would clear itself, and a browser would make an element.
ODD_KEY, ODD_NAME = "hot\x1b[2J<hr id=x>", "<b>flood</b>"


def until(what, look, holds, seconds=PATIENCE):
    began, seen = time.monotonic(), None
    while time.monotonic() - began < seconds:
        if holds(seen := look()):
            print(f"ok after {time.monotonic() - began:.1f} s: {what}", flush=True)
            return seen
        time.sleep(0.2)
    sys.exit(f"error: not within {seconds} s: {what}\n{seen}")


def has(*patterns):
    return lambda text: all(re.search(pattern, text, re.MULTILINE) for pattern in patterns)


class Scene:
    """Three nodes, their clients, a terminal and a browser."""

    def __init__(self, stack):
        machine = Machine(stack, SHOAL)
        self.folder = machine.directory
        self.nodes = whole([machine.serve(n, machine.seeds(range(3)), f"--node-id={name}", "--vnodes=16") for n, name in enumerate("abc")])
        wait_for("the cluster takes writes", lambda: self.nodes[0].connect().ask("CL", "ALL", "SET", "report:2026", "v" * 2**20))
        self.tmux("new-session", "-d", "-x", "80", "-y", "24", "sh")
        stack.callback(self.tmux, "kill-server")

    def repeat(self, node, name, commands, pause):
        def run():
            with contextlib.suppress(OSError):
                client = self.nodes[node].connect()
                client.ask("CLIENT", "SETNAME", name)
                while client.frames(*commands):
                    time.sleep(pause)

        threading.Thread(target=run, daemon=True).start()

    def load(self, name, key):
        self.nodes[0].connect().ask("SET", key, "12")
        self.repeat(0, name, [["GET", key]] * 10, 0.02)
        self.repeat(1, "reports", [["GET", "report:2026"]], 0.5)
        self.repeat(1, "checkout", [["CL", "ALL", "SET", "cart:7", "3"]], 0.05)

    def tmux(self, *words):
        command = ["tmux", "-u", "-f", os.devnull, "-S", self.folder / "tmux", *words]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def screen(self, *flags):
        return self.tmux("capture-pane", "-p", *flags)

    def start_top(self):
        top = f"NO_COLOR= {shlex.quote(SHOAL)} top --node {self.nodes[0].address('grpc')}"
        self.tmux("send-keys", f'clear; mode=$(stty -g); {top} && [ "$(stty -g)" = "$mode" ] && echo restored', "Enter")

    def browse(self, *flags, url=None):
        quiet = ["--disable-background-networking", "--disable-component-update", "--no-first-run", "--no-proxy-server"]
        quiet += ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", f"--user-data-dir={self.folder / 'profile'}"]
        command = [BROWSER, "--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--virtual-time-budget=900", *quiet]
        command += [*flags, url or f"http://{self.nodes[0].address('http')}/"]
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE).stdout


@contextlib.contextmanager
def proxy(prefix, address):
    """Serves the HTTP port at `address` below `prefix`, and nothing else. Yields that URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if not f"{self.path}/".startswith(f"{prefix}/"):
                self.send_error(404)
                return
            with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as node:
                node.request("GET", self.path.removeprefix(prefix) or "/")
                answer = node.getresponse()
                self.send_response_only(answer.status)
                for header in answer.getheaders():
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write(answer.read())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}{prefix}"
        server.shutdown()


def check_prefix(scene):
    with proxy("/ops/cache", scene.nodes[0].address("http")) as root:
        works = has("all keys have a quorum", f'href="{root}/metrics"', f'href="{root}/cluster.json"')
        for url in (f"{root}/", root):
            until(f"the page works at {url}", lambda url=url: scene.browse("--dump-dom", url=url), works)


def check(scene):
    check_prefix(scene)
    scene.load(ODD_NAME, ODD_KEY)
    scene.start_top()
    key = re.escape(r"hot\u{1b}[2J<hr id=x>")
    names = has(rf"^{ODD_NAME} 127\.0\.0\.1:.* hot", r"^reports 127", rf"^{key} +\d", r"^report:2026 +1\.00 MiB .* reports")
    until("top names both callers and both keys, as text", scene.screen, names, seconds=10)

    scene.tmux("resize-window", "-x", "160", "-y", "45")
    scene.nodes[2].process.send_signal(signal.SIGSTOP)
    outage = has("^DEGRADED", "^c +no answer", r"^ALL +[\d.]+ +(0\.)?[1-9]", r"^SET cart:7 .* ALL +c +checkout .* ALL needs 3")
    until("top shows the errors and the frozen owner", scene.screen, outage)

    lines = [rf'<path class="{field}" d="[^"]*L' for field in ["p50_us", "p99_us", "errors_per_second"]]
    charts = has("DEGRADED: ", r">p99 [\d.,]+ (µs|ms|s)<", r'"errors_per_second">now (0\.)?[1-9]', *lines)
    page = until("the page draws latency and errors", lambda: scene.browse("--dump-dom"), charts)
    if r"<bdi>hot\u{1b}[2J&lt;hr id=x&gt;</bdi>" not in page or '<hr id="x"' in page:
        sys.exit(f"error: the page does not show the key as text\n{page}")

    scene.tmux("send-keys", "C-c")
    until("Ctrl-C restores the terminal", scene.screen, has("^restored"))
    scene.start_top()
    until("top runs again", scene.screen, has("space pauses"))
    scene.tmux("send-keys", "Space")
    until("space pauses", scene.screen, has("paused"))
    scene.tmux("send-keys", "Space")
    scene.nodes[0].stop(kill=True)
    until("top outlives its node", scene.screen, has("this report is old", "^SET cart:7"))
    scene.tmux("send-keys", "q")
    until("q restores the terminal", scene.screen, lambda text: text.startswith("restored"))


def as_html(screen):
    """Draws tmux's capture, in which a style lasts until the next one."""
    styles = {"7": "background:#cfd8d6;color:#0c1312", "38;5;9": "color:#f0837b", "38;5;10": "color:#4cc793", "38;5;11": "color:#e2b14c"}
    text = re.sub(r"(?:\x1b\[[\d;]*m)+", lambda run: span(styles, re.findall(r"[\d;]+", run[0])), html.escape(screen))
    return f'<meta charset="utf-8"><body style="background:#0c1312;color:#e3ecea"><pre style="font:14px/18px monospace"><span>{text}'


def span(styles, codes):
    return f'</span><span style="{";".join(styles.get(code, "") for code in codes)}">'


def take_pictures(scene, folder):
    scene.load("storefront", "price:88")
    scene.tmux("resize-window", "-x", "150", "-y", "33")
    time.sleep(65)
    scene.start_top()
    scene.nodes[2].process.send_signal(signal.SIGSTOP)
    time.sleep(20)
    drawn = scene.folder / "top.html"
    drawn.write_text(as_html(scene.screen("-e", "-N")))
    scene.browse(f"--screenshot={folder / 'page-history.png'}", "--window-size=1280,720")
    scene.browse(f"--screenshot={folder / 'top.png'}", "--window-size=1280,620", url=drawn.as_uri())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pictures", type=Path)
    pictures = parser.parse_args().pictures
    if not (BROWSER and shutil.which("tmux") and shutil.which(SHOAL)):
        sys.exit(f"error: this needs tmux, Chromium or Chrome, and {SHOAL}")
    with contextlib.ExitStack() as stack:
        if pictures:
            take_pictures(Scene(stack), pictures.resolve())
        else:
            check(Scene(stack))


main()
