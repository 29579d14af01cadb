"""Values, and how the HTTP API encodes them."""

import binascii
import json
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple, TypeAlias

Value: TypeAlias = str | bytes | bytearray | memoryview

_quote = json.encoder.encode_basestring


class Entry:
    """A key's value. `ttl` has the seconds until it expires, or is None."""

    __slots__ = ("_found", "key", "ttl", "version")

    def __init__(self, found: dict[str, Any]) -> None:
        self._found = found
        self.key: str = found["key"]
        self.version: int = found["version"]
        self.ttl: float | None = found.get("ttl")

    @property
    def bytes(self) -> bytes:
        if "type" in self._found:
            raise TypeError(f"key {self.key!r} holds a hash, which only Redis, HTTP and Go clients can read")
        text: str | None = self._found.get("value")
        return binascii.a2b_base64(self._found["value_base64"]) if text is None else text.encode()

    def text(self) -> str:
        """Returns the value as text. It raises a ValueError unless that is UTF-8."""
        text: str | None = self._found.get("value")
        return self.bytes.decode() if text is None else text

    def json(self) -> Any:
        return json.loads(self.text())

    def __repr__(self) -> str:
        return f"Entry(key={self.key!r}, version={self.version}, ttl={self.ttl})"


class PartialRead(NamedTuple):
    """The result of Bucket.get_partial. The keys in `unread` may exist."""

    found: list[Entry]
    missing: list[str]
    unread: list[str]


class Event(NamedTuple):
    """An event of Bucket.watch. "set" has a key and an entry, and "delete" a key.

    After "reset", discard your copy: all pairs follow, and then "ready". "start" and "progress" only carry a token.
    """

    type: Literal["start", "set", "delete", "reset", "ready", "progress"]
    token: str
    key: str | None
    entry: Entry | None


@dataclass(frozen=True)
class Change:
    """A part of Bucket.change. It sets or deletes a key, changes only its TTL (0: none), or only checks its version."""

    key: str
    value: Value | None = None
    delete: bool = False
    ttl: float | None = None
    if_version: int | None = None


def check_text(what: str, text: str) -> str:
    if not isinstance(text, str):
        raise TypeError(f"{what} is of type {type(text).__name__}, want str")
    return text


def check_seconds(what: str, seconds: float, limit: float = 100 * 365 * 86400) -> float:
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds <= limit:
        raise ValueError(f"{what} is {seconds!r}, want seconds: more than 0, and at most {limit}")
    return float(seconds)


def check_integer(what: str, n: int) -> int:
    if isinstance(n, bool) or not isinstance(n, int):
        raise TypeError(f"{what} is {n!r}, want an int")
    return n


def to_bytes(value: Value) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if not isinstance(value, bytes | bytearray | memoryview):
        raise TypeError(f"a value is of type {type(value).__name__}, want str or bytes: use str() or json.dumps()")
    return bytes(value)


def encode_key(key: str) -> bytes:
    return _quote(check_text("a key", key)).encode()


def encode_pair(key: str, value: Value) -> bytes:
    if isinstance(value, str):
        return b'{"key":%b,"value":%b}' % (encode_key(key), _quote(value).encode())
    return b'{"key":%b,"value_base64":"%b"}' % (encode_key(key), binascii.b2a_base64(to_bytes(value), newline=False))


def encode_change(change: Change) -> bytes:
    if not isinstance(change, Change):
        raise TypeError(f"a change is of type {type(change).__name__}, want manykv.Change")
    fields = b'{"key":' + encode_key(change.key) if change.value is None else encode_pair(change.key, change.value)[:-1]
    if change.delete:
        fields += b',"delete":true'
    if change.ttl is not None:
        fields += b',"ttl":%r' % (0 if change.ttl == 0 else check_seconds("ttl", change.ttl))
    if change.if_version is not None:
        fields += b',"if_version":%d' % check_integer("if_version", change.if_version)
    return fields + b"}"


def array(elements: list[bytes]) -> bytes:
    return b"[" + b",".join(elements) + b"]"
