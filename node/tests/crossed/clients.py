"""A client for each protocol. Sending and receiving are apart, so that an event can strike between them. No client repeats a request."""

import json
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any

import grpc
from cluster import HTTP, MEMCACHED, Node
from google.protobuf import text_format  # type: ignore[import-untyped]
from judge import Key
from lib.harness.resp import PATIENCE, Connection, Refusal, decode, encode
from network import RESP

SERVICES = {name: grpc.protos_and_services(f"{name.lower()}.proto") for name in ["Kv", "Atomic", "Commands"]}
PIPELINE = 100


class Client(ABC):
    """A connection that the node has accepted. Once it has raised an OSError, it is of no more use."""

    def __init__(self, node: Node, timeout: float) -> None:
        self.node, self.timeout = node, timeout

    @abstractmethod
    def prepare(self, requests: list[str]) -> None:
        """Encodes a pipeline."""

    @abstractmethod
    def send(self) -> None: ...

    @abstractmethod
    def receive(self, request: str) -> Any:
        """The next reply. An error raises Refusal, and a connection that the node has closed raises ConnectionError."""

    @abstractmethod
    def close(self) -> None: ...

    def ask(self, request: str) -> Any:
        self.prepare([request])
        self.send()
        return self.receive(request)


class SocketClient(Client):
    port: int
    greeting: str

    def __init__(self, node: Node, timeout: float) -> None:
        super().__init__(node, timeout)
        self.connection = Connection(self.port, node.host, timeout)
        self.ask(self.greeting)

    @abstractmethod
    def encode(self, request: str) -> bytes: ...

    def prepare(self, requests: list[str]) -> None:
        self.output = b"".join(map(self.encode, requests))

    def send(self) -> None:
        # Receiving tells of a closed connection.
        with suppress(ConnectionError):
            self.connection.socket.sendall(self.output)

    def close(self) -> None:
        self.connection.stream.close()
        self.connection.socket.close()


class Resp(SocketClient):
    """A request is commands with semicolons between them. Its reply is that of the last."""

    port, greeting = RESP, "PING"

    def encode(self, request: str) -> bytes:
        return b"".join(encode(command.split()) for command in request.split(";"))

    def receive(self, request: str) -> Any:
        frames = [self.connection.frame() for _ in request.split(";")]
        return [decode(frame) for frame in frames][-1]

    def scan(self, pattern: str) -> set[str]:
        cursor, names = b"0", set[str]()
        while True:
            cursor, page = self.ask(f"SCAN {cursor.decode()} MATCH {pattern} COUNT 5000")
            names.update(it.decode() for it in page)
            if cursor == b"0":
                return names

    def keys(self, pattern: str) -> set[str]:
        return {it.decode() for it in self.ask(f"KEYS {pattern}")}


class Memcached(SocketClient):
    """A request is lines with semicolons between them. After `noreply`, the answer to `version` shows that the node has read it."""

    port, greeting = MEMCACHED, "version"

    def encode(self, request: str) -> bytes:
        return "".join(f"{line}\r\n" for line in request.split("; ") + ["version"] * (" noreply" in request)).encode()

    def receive(self, request: str) -> Any:
        line = self.connection.line()
        if "ERROR" in line:
            if " noreply" in request:
                self.connection.line()
            raise Refusal(line)
        if line.startswith("VALUE"):
            value, _end = self.connection.line(), self.connection.line()
            return value.encode()
        return None if line == "END" else line


class Rest(SocketClient):
    """A request is a method, a path and perhaps JSON. The reply is the value that was read, None for a miss, or else the status."""

    port, greeting = HTTP, "GET /health/live"

    def encode(self, request: str) -> bytes:
        method, path, body = f"{request} ".split(" ", 2)
        path, body = path.replace("{", "%7B").replace("}", "%7D"), body.strip()
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.node.host}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
        return f"{head}\r\n\r\n{body}".encode()

    def receive(self, request: str) -> Any:
        status = int(self.connection.line().split()[1])
        headers = dict(line.lower().split(": ", 1) for line in iter(self.connection.line, ""))
        body = self.connection.stream.read(int(headers.get("content-length", 0)))
        if status == 404 and b"problem:miss" in body:
            return None
        if status not in (200, 201, 204):
            raise Refusal(f"{status} {body.decode()}")
        return json.loads(body)["value"].encode() if request.startswith("GET /cache/") else status


class Grpc(Client):
    """A request is a service, a method, and a message in protobuf's text format. gRPC reports a closed connection as an error."""

    def __init__(self, node: Node, timeout: float) -> None:
        super().__init__(node, timeout)
        options = {"grpc.use_local_subchannel_pool": 1, "grpc.enable_retries": 0, "grpc.enable_http_proxy": 0}
        self.channel = grpc.insecure_channel(node.grpc, list(options.items()))
        self.calls: deque[Any] = deque()
        self.ask("Kv Get key: 'probe'")

    def prepare(self, requests: list[str]) -> None:
        self.output = []
        for request in requests:
            service, method, fields = request.split(" ", 2)
            messages, stubs = SERVICES[service]
            call = getattr(getattr(stubs, f"{service}Stub")(self.channel), method)
            self.output.append((call, text_format.Parse(fields, getattr(messages, f"{method}Request")())))

    def send(self) -> None:
        self.calls.extend(call.future(message) for call, message in self.output)

    def receive(self, request: str) -> Any:
        try:
            answer = self.calls.popleft().result(self.timeout)
        except grpc.FutureTimeoutError:
            raise TimeoutError from None
        except grpc.RpcError as error:
            raise Refusal(f"{error.code().name} {error.details()}") from None
        if request.startswith("Kv Get"):
            return answer.value or None
        line = text_format.MessageToString(answer, as_one_line=True)
        if "failure {" in line or "error:" in line:
            raise Refusal(line)
        return line

    def close(self) -> None:
        self.channel.close()


def ask_once(node: Node, keys: list[Key], request: Callable[[Key], str], protocol: type[Client] = Resp) -> dict[Key, Any]:
    """The reply for each key, or its error."""
    replies: dict[Key, Any] = {}
    try:
        with closing(protocol(node, PATIENCE)) as client:
            for at in range(0, len(keys), PIPELINE):
                requests = {key: request(key).replace("$k", key.name) for key in keys[at : at + PIPELINE]}
                client.prepare(list(requests.values()))
                began = time.monotonic()
                client.send()
                for key, sent in requests.items():
                    try:
                        replies[key] = client.receive(sent)
                        if not replies[key] and key.may_seem_missing_after(time.monotonic() - began):
                            replies[key] = TimeoutError("the miss has taken so long that a holder may have been late")
                    except Refusal as error:
                        replies[key] = error
    except (OSError, Refusal) as error:
        return dict.fromkeys(keys, error) | replies
    return replies


def dialogue(talk: Callable[[Resp, list[str]], object]) -> type[Client]:
    """A client whose requests depend on replies. It talks once for all its keys, when it is asked for the first reply."""

    class Dialogue(Client):
        def __init__(self, node: Node, timeout: float) -> None:
            super().__init__(node, timeout)
            self.client = Resp(node, timeout)

        def prepare(self, requests: list[str]) -> None:
            self.requests = requests

        def send(self) -> None:
            self.outcome: object = None

        def receive(self, request: str) -> Any:
            if request == self.requests[0]:
                try:
                    self.outcome = talk(self.client, self.requests)
                except (OSError, Refusal) as error:
                    # Some of its requests may have run.
                    self.outcome = Refusal(repr(error))
            if isinstance(self.outcome, Refusal):
                raise self.outcome
            return self.outcome

        def close(self) -> None:
            self.client.close()

    return Dialogue
