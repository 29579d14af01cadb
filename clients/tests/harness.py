"""Calls either client through its driver, and stands between a client and a node."""

import base64
import itertools
import json
import os
import queue
import socket
import subprocess
import sys
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

HERE = Path(__file__).parent
COMMANDS = {"python": [sys.executable, HERE / "driver.py"], "typescript": ["node", HERE / "driver.mjs"]}
LIMIT = 120  # the seconds for anything on a busy machine


class CallError(Exception):
    def __init__(self, fields):
        super().__init__(fields["code"], fields["message"])
        vars(self).update(fields)


@contextmanager
def fails(code, message=""):
    with pytest.raises(CallError) as raised:
        yield raised
    assert raised.value.code == code, raised.value.message
    assert message in raised.value.message


def eventually(condition):
    deadline = time.monotonic() + LIMIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def texts(entries):
    return [entry and entry["text"] for entry in entries]


def raw(entry):
    return base64.b64decode(entry["bytes"])


def manykv(cluster, *args):
    command = [os.environ["MANYKV_BINARY"], *args, f"--config={cluster.dir}/client.toml"]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=LIMIT).stdout.strip()


class Driver:
    def __init__(self, language, **environment):
        environment = os.environ | {"PYTHONPATH": str(HERE.parent / "python")} | environment
        self.process = subprocess.Popen(
            COMMANDS[language], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment
        )
        self.language = language
        self.ids, self.answers, self.writing = itertools.count(), {}, threading.Lock()
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            answer = json.loads(line)
            self.answers[answer["id"]].put(answer)

    def start(self, call):
        """Returns a function that waits for the call's result, or for its next event."""
        call["id"] = next(self.ids)
        answers = self.answers[call["id"]] = queue.Queue()
        line = json.dumps(call, default=lambda value: {"base64": base64.b64encode(value).decode()})
        with self.writing:
            self.process.stdin.write(line.encode() + b"\n")
            self.process.stdin.flush()

        def wait():
            answer = answers.get(timeout=LIMIT)
            if "error" in answer:
                raise CallError(answer["error"])
            return answer.get("event", answer.get("result"))

        return wait

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.reader.join()
        self.process.communicate()


class Bucket:
    """Has the methods of a client's bucket. `watch` returns a function that waits for the next event."""

    def __init__(self, driver, name, **settings):
        self.driver, self.name, self.settings = driver, name, settings

    def using(self, **settings):
        return Bucket(self.driver, self.name, **self.settings | settings)

    def __getattr__(self, method):
        def call(*args, **options):
            fields = {"connect": self.settings, "bucket": self.name, "method": method, "args": args, "options": options}
            wait = self.driver.start(fields)
            return wait if method == "watch" else wait()

        return call


def new_bucket(driver, cluster):
    """Creates a bucket. Its timeout is unique, so it gets a new client, which begins with the first node."""
    n = next(driver.ids)
    bucket = Bucket(driver, f"{driver.language}-{n}", urls=cluster.urls, timeout=60 + n / 1e6)
    bucket.create(hash_tags=True)
    return bucket


class Proxy:
    """Forwards connections to a node. It counts them, and can cut or replace responses."""

    def __init__(self, url):
        self.target = ("127.0.0.1", urlsplit(url).port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.connections, self.sockets = 0, []
        self.endings = []  # each turns the start of a response into the last bytes of its connection
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                node = socket.create_connection(self.target)
                self.connections += 1
                self.sockets += [client, node]
                threading.Thread(target=self.forward, args=[client, node, []], daemon=True).start()
                threading.Thread(target=self.forward, args=[node, client, self.endings], daemon=True).start()

    def forward(self, source, target, endings):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if endings:
                    target.sendall(endings.pop(0)(data))
                    break
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for one in [self.listener, *self.sockets]:
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()
