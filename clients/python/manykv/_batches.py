"""Splits batches into requests, and accounts for each key of one that fails."""

from collections.abc import Iterator
from urllib.parse import quote

from ._errors import BatchError, Error
from ._nodes import Nodes, Request
from ._values import Value, check_integer, check_seconds, encode_key, encode_pair, to_bytes

# The limits of a request with an Idempotency-Key.
MAX_KEYS = 10_000
MAX_BYTES = 8 << 20


def split(elements: list[bytes]) -> Iterator[slice]:
    """Yields the parts that each fit into a request. An element that does not fit is alone in its part."""
    start, size = 0, 1
    for i, element in enumerate(elements):
        if i > start and (i - start == MAX_KEYS or size + len(element) >= MAX_BYTES):
            yield slice(start, i)
            start, size = i, 1
        size += len(element) + 1
    if elements:
        yield slice(start, len(elements))


def ttl_header(ttl: float | None) -> dict[str, str]:
    return {} if ttl is None else {"Manykv-TTL": repr(check_seconds("ttl", ttl))}


def put(path: str, key: str, value: Value, ttl: float | None, if_version: int | None = None) -> Request:
    """Returns a request for a value that is too large as JSON."""
    headers = ttl_header(ttl) | {"Content-Type": "application/octet-stream"}
    if if_version is not None:
        headers |= (
            {"If-Match": f'"{if_version}"'} if check_integer("if_version", if_version) else {"If-None-Match": "*"}
        )
    return Request("PUT", f"{path}/keys/?key={quote(key, safe='')}", to_bytes(value), headers, [key])


def sets(path: str, pairs: dict[str, Value], ttl: float | None) -> list[Request]:
    keys, elements, headers = list(pairs), [encode_pair(*pair) for pair in pairs.items()], ttl_header(ttl)
    return [
        Request("POST", path + ":set-many", dict(zip(keys[part], elements[part], strict=True)), headers, keys[part])
        if len(elements[part.start]) + len("[]") <= MAX_BYTES
        else put(path, keys[part.start], pairs[keys[part.start]], ttl)
        for part in split(elements)
    ]


def deletions(path: str, keys: list[str]) -> list[Request]:
    elements, path = [encode_key(key) for key in keys], path + ":delete-many"
    return [
        Request("POST", path, dict(zip(keys[part], elements[part], strict=True)), writes=keys[part], deletes=True)
        for part in split(elements)
    ]


def write(nodes: Nodes, requests: list[Request]) -> None:
    """Sends requests in order, until one fails."""
    done = 0
    try:
        for request in requests:
            nodes.call(request)
            done += 1
    except Error as error:
        keys: dict[str | None, list[str]] = {"applied": [], "unknown": [], None: []}
        for i, request in enumerate(requests):
            for key in request.writes:
                keys["applied" if i < done else request.outcomes.get(key)].append(key)
        raise BatchError(error.code, error.args[1], keys["applied"], keys[None], keys["unknown"]) from error.__cause__
