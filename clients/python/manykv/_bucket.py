import json
import os
import time
from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import closing
from typing import Any, Self
from urllib.parse import quote, urlencode

from . import _batches
from ._errors import Error
from ._nodes import MIN_PAUSE, Nodes, Request
from ._values import (
    Change,
    Entry,
    Event,
    PartialRead,
    Value,
    array,
    check_integer,
    check_seconds,
    check_text,
    encode_change,
    encode_key,
    to_bytes,
)
from ._writer import Writer

# Nodes can finish a resent write for five minutes.
MAX_TIMEOUT = 300


def connect(
    urls: str | Iterable[str] | None = None,
    *,
    secret: str | None = None,
    timeout: float = 30,
    ca_file: str | os.PathLike[str] | None = None,
) -> "Client":
    """Returns a client, without contacting a node yet.

    urls: the nodes' HTTP addresses, the nearest first, as a list or with commas. Default: MANYKV_URL.
    secret: a user's secret. Default: MANYKV_TOKEN.
    timeout: the seconds for a call with all its retries. A batch gets them for each 10,000 keys or 8 MiB.
    ca_file: a PEM file with the CA of the nodes' certificates. Default: the system's CAs.
    """
    urls = os.environ.get("MANYKV_URL", "") if urls is None else urls
    urls = [url for url in urls.split(",") if url.strip()] if isinstance(urls, str) else list(urls)
    if not urls:
        raise ValueError("no address: pass a URL such as http://127.0.0.1:9400, or set MANYKV_URL")
    secret = check_text("secret", os.environ.get("MANYKV_TOKEN", "") if secret is None else secret).strip()
    if not (secret.isascii() and secret.isprintable()):
        raise ValueError("the secret has other characters than printable ASCII")
    return Client(Nodes(urls, secret, check_seconds("timeout", timeout, MAX_TIMEOUT), ca_file))


class Client:
    """The connections to a cluster. Get one from `connect`, and share it."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    def bucket(self, name: str) -> "Bucket":
        """Returns a bucket, without checking that it exists."""
        return Bucket(self._nodes, name)

    def close(self) -> None:
        """Closes the idle connections. A later call opens new ones."""
        self._nodes.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _many(keys: Iterable[str]) -> list[str]:
    if isinstance(keys, str | bytes):
        raise TypeError(f"keys is {keys[:40]!r}, want a list of keys")
    return list(keys)


def _to_dict(pairs: Mapping[str, Value] | Iterable[tuple[str, Value]]) -> dict[str, Value]:
    if isinstance(pairs, Mapping):
        return dict(pairs.items())
    listed = list(pairs)
    if any(isinstance(pair, str | Mapping) for pair in listed):  # dict would take "ab" for the pair ("a", "b")
        raise TypeError("got other elements than pairs, want a dict, or pairs such as [(key, value)]")
    return dict(listed)


class Bucket:
    """A named set of keys. `ttl` is always in seconds, and an `if_version` of 0 means that the key must not exist."""

    def __init__(self, nodes: Nodes, name: str) -> None:
        if not check_text("the name of a bucket", name):
            raise ValueError("the name of a bucket is empty")
        self.name = name
        self._nodes, self._path = nodes, "/v1/buckets/" + quote(name, safe="")

    def create(self, *, hash_tags: bool = False, one_slot: bool = False, ordered: bool = False) -> None:
        """Creates the bucket unless it exists. `change` needs `hash_tags` or `one_slot` for several keys."""
        options = {"hash_tags": hash_tags, "one_slot": one_slot, "ordered": ordered}
        query = urlencode({name: "true" for name in options if options[name]})
        self._nodes.call(Request("PUT", f"{self._path}?{query}"))

    def get(self, key: str) -> Entry | None:
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[str]) -> list[Entry | None]:
        """Returns an entry for each key, in order, or None if it is missing."""
        return [found and Entry(found) for found in self._read(_many(keys), 0)]

    def get_partial(self, keys: Iterable[str], *, wait: float) -> PartialRead:
        """Returns what a node can read within `wait` seconds, even while a shard is down."""
        keys, read = _many(keys), PartialRead([], [], [])
        for key, found in zip(keys, self._read(keys, check_seconds("wait", wait, MAX_TIMEOUT)), strict=True):
            if found is None:
                read.missing.append(key)
            elif "unread" in found:
                read.unread.append(key)
            else:
                read.found.append(Entry(found))
        return read

    def _read(self, keys: list[str], wait: float) -> list[Any]:
        path = f"{self._path}:get-many?details=true" + (f"&partial_after={wait}" if wait else "")
        elements, found = [encode_key(key) for key in keys], []
        for part in _batches.split(elements):
            found += self._nodes.call(Request("POST", path, array(elements[part]), wait=wait))
        return found

    def set(self, key: str, value: Value, *, ttl: float | None = None, if_version: int | None = None) -> int:
        """Returns the new version. That may be 0 for a value above 256 KiB that had to be sent again."""
        if value is None:
            to_bytes(value)  # raises; a Change would only check the version
        body = array([encode_change(Change(key, value, if_version=if_version))])
        if len(body) > _batches.MAX_BYTES:
            return int(self._nodes.call(_batches.put(self._path, key, value, ttl, if_version)).strip('W/"') or 0)
        request = Request("POST", self._path + ":change", body, _batches.ttl_header(ttl), [key])
        return int(self._nodes.call(request).get("version", 0))

    def set_many(self, pairs: Mapping[str, Value] | Iterable[tuple[str, Value]], *, ttl: float | None = None) -> None:
        """Sets any number of keys, not atomically, or raises a BatchError. The last value of a key wins."""
        _batches.write(self._nodes, _batches.sets(self._path, _to_dict(pairs), ttl))

    def delete(self, key: str, *, if_version: int | None = None) -> bool:
        """Returns whether the key existed."""
        return bool(self._change([Change(key, delete=True, if_version=if_version)]).get("deleted"))

    def delete_many(self, keys: Iterable[str]) -> None:
        """Deletes any number of keys, not atomically, or raises a BatchError."""
        _batches.write(self._nodes, _batches.deletions(self._path, list(dict.fromkeys(_many(keys)))))

    def increment(self, key: str, delta: int = 1, *, ttl: float | None = None) -> int:
        """Returns the sum. A missing key counts as 0, and only such a key gets the TTL."""
        body = b'{"key":%b,"delta":%d}' % (encode_key(key), check_integer("delta", delta))
        request = Request("POST", self._path + ":increment", body, _batches.ttl_header(ttl), [key])
        return int(self._nodes.call(request)["value"])

    def change(self, changes: Iterable[Change]) -> int:
        """Applies all changes or none, to keys that share a slot. Returns the version of the keys that were set."""
        return int(self._change(list(changes)).get("version", 0))

    def _change(self, changes: list[Change]) -> Any:
        body, keys = array([encode_change(change) for change in changes]), [change.key for change in changes]
        deletes = all(change.delete for change in changes)
        return self._nodes.call(Request("POST", self._path + ":change", body, writes=keys, deletes=deletes))

    def writer(self, *, ttl: float | None = None) -> Writer:
        return Writer(self._nodes, self._path, ttl)

    def keys(self, *, prefix: str = "") -> Iterator[str]:
        """Yields each key once, unless it changes meanwhile. Only an ordered bucket sorts them."""
        query = {"prefix": check_text("prefix", prefix)}
        while True:
            page = self._nodes.call(Request("GET", f"{self._path}/keys?{urlencode(query)}"))
            yield from page["keys"]
            if "next" not in page:
                return
            query["cursor"] = page["next"]

    def watch(self, *, prefix: str = "", present: bool = False, after: str = "") -> Generator[Event, None, None]:
        """Yields each key's changes in order and at least once, through any outage once it has begun.

        It begins with the first `next`, or resumes `after` an event's token. With `present`, existing pairs come first.
        """
        query = {"prefix": check_text("prefix", prefix), "present": str(bool(present)).lower(), "progress": "true"}
        token, begun = check_text("after", after), False
        while True:
            try:
                with closing(self._nodes.stream(f"{self._path}/events?{urlencode(query | {'from': token})}")) as blocks:
                    for block in blocks:
                        fields: dict[str, Any] = dict(line.split(": ", 1) for line in block.decode().split("\n"))
                        kind, data = fields["event"], json.loads(fields["data"])
                        if kind == "end" and data["status"] < 500:
                            raise Error(data["code"], data["detail"])
                        if kind != "end":
                            token, begun = fields.get("id", token), True
                            yield Event(kind, token, data.get("key"), Entry(data) if kind == "set" else None)
            except Error as error:
                if not begun or error.code not in ("unavailable", "busy", "unknown"):
                    raise
            time.sleep(MIN_PAUSE)
