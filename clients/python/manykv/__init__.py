"""The client of manykv, a replicated, sharded key-value store whose calls take many keys.

    with manykv.connect("http://127.0.0.1:9400") as db:
        prices = db.bucket("prices")
        prices.set_many({"a": "1", "b": "2"})
        a, c = prices.get_many(["a", "c"])

Calls fail over to other nodes, and a resent write is applied once. All objects are safe for threads and forks.
"""

from ._bucket import Bucket, Client, connect
from ._errors import BatchError, Error
from ._values import Change, Entry, Event, PartialRead
from ._writer import Writer

__all__ = ["BatchError", "Bucket", "Change", "Client", "Entry", "Error", "Event", "PartialRead", "Writer", "connect"]
