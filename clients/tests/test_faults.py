"""Both clients while nodes, shards and messages fail."""

import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Proxy, eventually, fails, new_bucket, texts

KEYS = [f"k{n}" for n in range(100)]
# For calls that must run into their deadline. A node gets a quarter of it for each answer.
SHORT = 3


@pytest.fixture
def refusing():
    """An address that refuses connections."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


def test_a_resent_write_is_applied_once(b, fault):
    for count, loss in enumerate([["lose-next-answer"], ["lose-next-request"], ["lose-next-answers", 4]], 1):
        fault(*loss, *["n"] * (count == 1))
        assert b.increment("n") == count

    fault("lose-next-answer")
    version = b.set("k", "v", if_version=0)  # a second write would conflict with the first
    assert b.get("k")["version"] == version
    fault("lose-next-answer")
    b.set_many(dict.fromkeys(KEYS, "v"))
    fault("lose-next-answer")
    assert b.delete("k")


def test_broken_responses(b, cluster):
    endings = [
        lambda _: b"",
        lambda response: response[:40],  # within the header
        lambda response: response[:-12],
        lambda _: b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 6\r\nConnection: close\r\n\r\n<html>",
    ]
    b.set_many(dict.fromkeys(KEYS, "v" * 100))
    with Proxy(cluster.urls[0]) as proxy:
        through = b.using(urls=proxy.url)
        proxy.endings += endings
        assert through.increment("n") == 1
        assert not proxy.endings
        proxy.endings += endings
        assert texts(through.get_many(KEYS)) == ["v" * 100] * len(KEYS)
        assert not proxy.endings


def test_a_write_stays_unknown_whatever_later_attempts_say(b, cluster, refusing):
    problem = b'{"status":503,"code":"busy","detail":"try again"}'
    busy = b"HTTP/1.1 503 Busy\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b" % (len(problem), problem)
    with Proxy(cluster.urls[0]) as proxy:
        proxy.endings += [lambda _: b""] + [lambda _: busy] * 1000
        with fails("unknown") as error:
            b.using(urls=[proxy.url, refusing], timeout=1).set_many({"a": "1", "b": "2"})
    assert (error.value.applied, error.value.not_applied, error.value.unknown) == ([], [], ["a", "b"])


def test_only_the_keys_without_an_answer_are_unknown(b, fault):
    fault("lose-next-answers", 1_000_000, "k0")
    with fails("unknown") as error:
        b.using(timeout=SHORT).set_many(dict.fromkeys(KEYS, "v"))
    assert "k0" in error.value.unknown
    assert error.value.applied == [key for key in KEYS if key not in error.value.unknown] != []
    assert texts(b.get_many(KEYS)) == ["v"] * len(KEYS)

    fault("lose-next-answer")  # the rest of the million will never fire
    with pytest.raises(RuntimeError, match="fired only"):
        fault("require-fired")


def test_a_shard_is_down(b, fault):
    b.set_many(dict.fromkeys(KEYS, "old"))
    fault("fail-shard", b.name, "k0")
    read = b.get_partial([*KEYS, *[key + "?" for key in KEYS]], wait=30)
    down = [key for key in read["unread"] if key in KEYS]
    assert "k0" in down
    assert [entry["key"] for entry in read["found"]] == [key for key in KEYS if key not in down] != []
    assert read["missing"] == [key + "?" for key in KEYS if key + "?" not in read["unread"]] != []

    later = [f"later{n}" for n in range(10_000)]  # the last hundred are in a second request
    with ThreadPoolExecutor() as threads:
        reading = threads.submit(b.using(timeout=SHORT).get_many, KEYS)
        counting = threads.submit(b.using(timeout=8).increment, "{k0}n")
        with fails("unavailable") as error:
            b.using(timeout=8).set_many(dict.fromkeys(KEYS + later, "new"))
    for call in [reading, counting]:
        with fails("unavailable"):
            call.result()

    fault("heal")
    values = dict(zip(KEYS + later, texts(b.get_many(KEYS + later)), strict=True))
    assert b.get("{k0}n") is None
    assert error.value.applied == [key for key in values if values[key] == "new"]
    assert error.value.not_applied == [key for key in values if values[key] != "new"]
    assert set(down + later[-100:]) <= set(error.value.not_applied)


def test_a_batch_finishes_without_writing_a_key_twice(b, fault):
    fault("fail-shard", b.name, "k0")
    with ThreadPoolExecutor() as threads:
        writing = threads.submit(b.set_many, dict.fromkeys(KEYS, "batch"))
        eventually(lambda: b.get_partial(KEYS, wait=30)["found"])
        applied = b.get_partial(KEYS, wait=30)["found"][0]["key"]
        b.set(applied, "later")
        fault("heal")
    writing.result()
    assert texts(b.get_many(KEYS)) == ["later" if key == applied else "batch" for key in KEYS]


def test_full_disks_refuse_writes_at_once_but_allow_deletions(b, fault):
    b.set_many(dict.fromkeys(KEYS, "v"))
    fault("fill-disks")
    began = time.monotonic()
    with fails("no-space") as error:
        b.set_many({"new": "v"})
    assert time.monotonic() - began < 30
    assert error.value.not_applied == ["new"]
    assert b.delete("k0")
    b.delete_many(KEYS)
    assert b.keys() == []


def test_no_node_answers(b, refusing):
    with fails("unavailable", refusing.removeprefix("http://")) as error:
        b.using(urls=refusing, timeout=0.5).set_many({"k": "v"})
    assert error.value.not_applied == ["k"]
    with fails("unavailable"):
        b.using(urls=refusing, timeout=0.5).watch()()

    with socket.create_server(("127.0.0.1", 0)) as silent:
        began = time.monotonic()
        with fails("unknown", "timed out"):
            b.using(urls=f"http://127.0.0.1:{silent.getsockname()[1]}", timeout=1).increment("n")
        assert 0.5 < time.monotonic() - began < 10


@pytest.mark.parametrize("kind", ["stop", "pause", "isolate"])
def test_counts_and_watches_stay_exact_when_their_node_fails(cluster, drivers, fault, kind):
    """The clients take part together, because a failover takes seconds."""
    buckets = [new_bucket(driver, cluster) for driver in drivers.values()]
    sums, done = {b.name: [] for b in buckets}, threading.Event()
    watches = [b.watch(prefix="seen") for b in buckets]
    assert [watch()["type"] for watch in watches] == ["start", "start"]

    def count(b):
        while not done.wait(0.02):
            sums[b.name].append(b.increment("n"))

    def await_progress():
        goal = max(map(len, sums.values())) + 20
        eventually(lambda: min(map(len, sums.values())) >= goal or any(counter.done() for counter in counters))

    with ThreadPoolExecutor(8) as threads:
        counters = [threads.submit(count, b) for b in buckets * 4]
        try:
            await_progress()
            fault(kind, "n1")
            await_progress()
        finally:
            done.set()
    for counter in counters:
        counter.result()

    for b, watch in zip(buckets, watches, strict=True):
        assert sorted(sums[b.name]) == list(range(1, len(sums[b.name]) + 1))
        assert b.get("n")["text"] == str(len(sums[b.name]))
        b.set("seen", kind)
        while (event := watch())["type"] != "set":
            pass
        assert event["entry"]["text"] == kind
