import threading
from typing import Self

from . import _batches
from ._errors import BatchError
from ._nodes import Nodes, after_fork
from ._values import Value, encode_key, to_bytes

# A writer sends its buffer when that has this many bytes, or a request's worth of keys.
FULL_BYTES = 4 << 20


class Writer:
    """Collects single writes, and sends them in batches: when it is full, in `flush`, and at the end of a `with` block.

    The last write of a key wins. After a BatchError, every call raises that error again, so that no thread
    takes a lost write for done. In a forked process, the writer starts empty.
    """

    def __init__(self, nodes: Nodes, path: str, ttl: float | None) -> None:
        _batches.ttl_header(ttl)  # fails now instead of in flush
        self._nodes, self._path, self._ttl = nodes, path, ttl
        self._reset()
        after_fork[self] = Writer._reset

    def _reset(self) -> None:
        self._lock = threading.RLock()  # guards the fields below, and keeps the batches in order
        self._writes: dict[str, bytes | None] = {}  # None deletes the key
        self._bytes = 0
        self._failure: BatchError | None = None

    def set(self, key: str, value: Value) -> None:
        self._add(key, to_bytes(value))

    def delete(self, key: str) -> None:
        self._add(key, None)

    def _add(self, key: str, value: bytes | None) -> None:
        size = len(encode_key(key)) + len(value or b"")
        with self._lock:
            if self._failure:
                raise self._failure
            self._writes[key] = value
            self._bytes += size
            if len(self._writes) >= _batches.MAX_KEYS or self._bytes >= FULL_BYTES:
                self.flush()

    def flush(self) -> None:
        """Returns once all earlier writes are applied."""
        with self._lock:
            if self._failure:
                raise self._failure
            pairs: dict[str, Value] = {key: value for key, value in self._writes.items() if value is not None}
            deleted = [key for key in self._writes if key not in pairs]
            requests = _batches.deletions(self._path, deleted) + _batches.sets(self._path, pairs, self._ttl)
            try:
                _batches.write(self._nodes, requests)
            except BatchError as error:
                self._failure = error
                raise
            except BaseException:  # such as Ctrl-C; sending them again could apply them twice
                self._failure = BatchError("unknown", "a flush was interrupted", [], [], list(self._writes))
                raise
            self._writes, self._bytes = {}, 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None or not self._failure:  # otherwise the block's own error says more
            self.flush()
