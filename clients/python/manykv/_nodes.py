"""Connections to the nodes, and the one loop that retries."""

import http.client
import json
import os
import random
import selectors
import socket
import ssl
import time
import weakref
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias
from urllib.parse import SplitResult, urlsplit

from ._errors import Error
from ._values import array

# A node may be silent for this many seconds before the next one gets the request. The time doubles with each silent
# attempt, so that a slow cluster can finish.
FIRST_SILENCE = 2.0
# A watch has an event every 5 s.
WATCH_SILENCE = 12.0
# The pause after all nodes have failed doubles from the first of these seconds to the second.
MIN_PAUSE, MAX_PAUSE = 0.05, 1.0
CHUNK_BYTES = 1 << 20
IDEMPOTENCY_KEY = "Idempotency-Key"

Outcome: TypeAlias = Literal["applied", "unknown"]

# What a forked process must do first, for each object that would share sockets, locks or writes with its parent.
after_fork: weakref.WeakKeyDictionary[Any, Callable[[Any], None]] = weakref.WeakKeyDictionary()


def _reset_in_child() -> None:
    for owner, reset in list(after_fork.items()):
        reset(owner)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_in_child)


@dataclass
class Request:
    method: str
    path: str
    body: bytes | dict[str, bytes] = b""  # a batch of writes has the JSON of each key
    headers: dict[str, str] = field(default_factory=dict)
    writes: Sequence[str] = ()  # the keys that it changes
    deletes: bool = False  # it only deletes them
    wait: float = 0  # the seconds for which the node may wait on purpose
    outcomes: dict[str, Outcome] = field(default_factory=dict)  # after a failure; all other keys are not applied

    def __post_init__(self) -> None:
        self.renew()

    def renew(self) -> None:
        """Makes the next attempt a new write of the keys that are not applied."""
        self.sent = [key for key in self.writes if key not in self.outcomes]
        self.data = self.body if isinstance(self.body, bytes) else array([self.body[key] for key in self.sent])

    def in_doubt(self) -> bool:
        return "unknown" in self.outcomes.values()

    def note(self, problem: dict[str, Any], status: int) -> None:
        """Records what a failed attempt has done. A later refusal says nothing about an earlier attempt."""
        if "applied" in problem:
            failed = {one["key"]: one["outcome"] for one in problem.get("failed", ())}
            applied = [key for key in self.sent if key not in failed][: problem["applied"]]
            self.note_unknown([key for key in failed if failed[key] == "unknown"])
            self.outcomes.update(dict.fromkeys(applied, "applied"))
        elif status >= 500 and problem.get("code", "unknown") == "unknown":
            self.note_unknown(self.sent)
        elif status in (400, 412) and "code" in problem and isinstance(self.body, bytes):  # the result of all attempts
            self.outcomes.clear()

    def note_unknown(self, keys: Sequence[str]) -> None:
        for key in keys:
            self.outcomes.setdefault(key, "unknown")


class Response:
    """A response whose body has not been read yet. Closing it keeps the connection only if all has been read."""

    def __init__(self, connection: http.client.HTTPConnection, idle: list[http.client.HTTPConnection]) -> None:
        self._connection, self._idle = connection, idle
        self._socket: socket.socket = connection.sock
        self._complete = False
        self.head = connection.getresponse()

    def chunks(self, timeout: Callable[[], float]) -> Iterator[bytes]:
        while not self.head.isclosed():
            self._socket.settimeout(timeout())
            yield self.head.read1(CHUNK_BYTES)
            if self.head.length == 0:
                self.head.close()
        if self.head.length:
            raise ConnectionError("the response ended early")
        self._complete = True

    def close(self) -> None:
        self.head.close()
        if self._complete and not self.head.will_close:
            self._idle.append(self._connection)
        else:
            _hang_up(self._connection)


def _hang_up(connection: http.client.HTTPConnection) -> None:
    # The node cancels a write once it sees this, even if a forked process still has the socket.
    if connection.sock is not None:
        with suppress(OSError):
            connection.sock.shutdown(socket.SHUT_RDWR)
    connection.close()


def _parse_url(url: str) -> SplitResult:
    parts = urlsplit(url.strip())
    extras = parts.username or parts.password or parts.query or parts.fragment
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0 or extras:
        raise ValueError(f"a URL is {url.rpartition('@')[2]!r}, want http://HOST:PORT or https://HOST:PORT")
    return parts


class Nodes:
    """Threads share it without a lock: each operation on a list of idle connections is atomic."""

    def __init__(
        self, urls: Sequence[str], secret: str, timeout: float, ca_file: str | os.PathLike[str] | None
    ) -> None:
        self._urls = [_parse_url(url) for url in urls]
        self._timeout = timeout
        self._headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {secret}"} if secret else {})
        secure = [url.scheme == "https" for url in self._urls]
        if ca_file is not None and not all(secure):
            raise ValueError("ca_file needs URLs that begin with https://")
        self._tls = ssl.create_default_context(cafile=ca_file) if any(secure) else None
        self._idle: list[list[http.client.HTTPConnection]] = [[] for _ in urls]
        self._preferred = 0  # the index of the node that gets the next request
        after_fork[self] = Nodes.close

    def close(self) -> None:
        for idle in self._idle:
            with suppress(IndexError):
                while True:
                    idle.pop().close()

    def call(self, request: Request) -> Any:
        """Returns the JSON of the response or, if it has no body, its ETag."""
        response, body = self._send(request, stream=False)
        try:
            return json.loads(body) if body else response.head.getheader("ETag", "")
        except ValueError:
            request.note_unknown(request.sent)
            raise Error("unknown", f"the response is not from manykv's HTTP API: {body[:80]!r}") from None

    def stream(self, path: str) -> Generator[bytes, None, None]:
        """Yields blocks of server-sent events. It ends when the node does, and the next request goes to another."""
        response, _ = self._send(Request("GET", path), stream=True)
        node, rest = self._preferred, bytearray()
        with closing(response), suppress(OSError, http.client.HTTPException):
            for chunk in response.chunks(lambda: WATCH_SILENCE):
                rest += chunk
                if b"\n" in chunk:
                    *blocks, rest = rest.split(b"\n\n")
                    yield from map(bytes, blocks)
        self._preferred = (node + 1) % len(self._urls)

    def _send(self, request: Request, stream: bool) -> tuple[Response, bytes]:
        """Tries one node after the other, until one has a final response or the time is up."""
        deadline = time.monotonic() + self._timeout + request.wait
        silence = reserve = min(FIRST_SILENCE, self._timeout / 4)
        headers = self._headers | request.headers
        if request.writes or request.method == "PUT":
            headers[IDEMPOTENCY_KEY] = os.urandom(16).hex()

        def timeout() -> float:
            left = deadline - time.monotonic()
            if left <= 0:
                raise TimeoutError("timed out")
            return min(silence + request.wait, left)

        node, attempts, untrusted, pause = self._preferred, 0, 0, MIN_PAUSE
        while True:
            cause, problem = None, {}
            try:
                response, body = self._attempt(node, request, headers, timeout, stream)
            except (OSError, http.client.HTTPException) as error:
                cause, code, detail = error, "unavailable", f"{self._urls[node].netloc}: {error!r}"
                silence *= 2 if isinstance(error, TimeoutError) else 1
                untrusted += isinstance(error, ssl.SSLCertVerificationError)
                final = untrusted == attempts + 1 == len(self._urls)
            else:
                status = response.head.status
                if status < 300:
                    return response, body
                problem = _parse_problem(body)
                request.note(problem, status)
                code = problem.get("code", "unavailable" if status >= 500 else "invalid")
                detail = problem.get("detail", f"{self._urls[node].netloc}: status {status}: {body[:80]!r}")
                final = status < 500 or code == "no-space"

            # A node calls the failed keys of a repeated batch unknown, so those that are not applied go in a new one.
            if "applied" in problem and not request.in_doubt():
                request.renew()
                if IDEMPOTENCY_KEY in headers:
                    headers[IDEMPOTENCY_KEY] = os.urandom(16).hex()
            # Full disks have no room for that key, and only deletions can make some.
            if code == "no-space" and request.deletes and not request.in_doubt() and IDEMPOTENCY_KEY in headers:
                del headers[IDEMPOTENCY_KEY]
                continue

            if not final:
                attempts += 1
                node = self._preferred = (node + 1) % len(self._urls)
            rest = 0 if attempts % len(self._urls) else random.uniform(pause / 2, pause)
            # An attempt that the deadline cuts short would only turn known outcomes into unknown ones.
            too_late = time.monotonic() + rest + reserve > deadline
            unsafe = request.in_doubt() and IDEMPOTENCY_KEY not in headers
            if final or too_late or unsafe:
                raise Error("unknown" if request.in_doubt() else code, detail) from cause
            if rest:
                time.sleep(rest)
                pause = min(2 * pause, MAX_PAUSE)

    def _attempt(
        self, node: int, request: Request, headers: dict[str, str], timeout: Callable[[], float], stream: bool
    ) -> tuple[Response, bytes]:
        connection = self._connect(node, timeout())
        try:
            # In chunks, so that only silence counts as a timeout, and not a slow network.
            body = memoryview(request.data)
            connection.sock.settimeout(timeout())
            path = self._urls[node].path.rstrip("/") + request.path
            connection.request(request.method, path, body[:CHUNK_BYTES], headers | {"Content-Length": str(len(body))})
            for start in range(CHUNK_BYTES, len(body), CHUNK_BYTES):
                connection.sock.settimeout(timeout())
                connection.send(body[start : start + CHUNK_BYTES])

            connection.sock.settimeout(timeout())
            response = Response(connection, self._idle[node])
            if stream and response.head.status < 300:
                return response, b""
            with closing(response):
                received = b"".join(response.chunks(timeout))
            if not received and response.head.length is None:  # http.client takes a cut header for a whole response
                raise ConnectionError("the response ended early")
            return response, received
        except BaseException:
            request.note_unknown(request.sent)
            _hang_up(connection)
            raise

    def _connect(self, node: int, timeout: float) -> http.client.HTTPConnection:
        with suppress(IndexError):
            while True:
                connection = self._idle[node].pop()
                with selectors.DefaultSelector() as selector:
                    selector.register(connection.sock, selectors.EVENT_READ)
                    if not selector.select(0):
                        return connection
                connection.close()  # the node has closed it, so a write on it would be in doubt for no reason

        url = self._urls[node]
        if url.scheme == "https":
            connection = http.client.HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
        else:
            connection = http.client.HTTPConnection(url.netloc, timeout=timeout)
        try:
            connection.connect()
        except BaseException:
            connection.close()
            raise
        return connection


def _parse_problem(body: bytes) -> dict[str, Any]:
    """Returns nothing for the error page of a proxy."""
    with suppress(ValueError):
        problem = json.loads(body)
        if isinstance(problem, dict) and "code" in problem and "detail" in problem:
            return problem
    return {}
