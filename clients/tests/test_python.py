"""What only the Python client has."""

import multiprocessing
import os
import pickle
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import LIMIT, Proxy

import manykv
from manykv.testing import Cluster


@pytest.fixture
def bucket(cluster):
    with manykv.connect(cluster.urls, timeout=60) as client:
        bucket = client.bucket(uuid.uuid4().hex)
        bucket.create()
        yield bucket


def test_entries(bucket):
    bucket.set_many((key, value) for key, value in [("a", bytearray(b'{"n": 1}')), ("b", memoryview(b"\xff"))])
    a, b = bucket.get_many(iter("ab"))
    assert (a.json(), b.bytes) == ({"n": 1}, b"\xff")


def test_a_writer_batches_the_writes_of_threads(bucket):
    bucket.set("deleted", "v")
    with bucket.writer(ttl=600) as writer:
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda n: writer.set(f"k{n}", str(n)), range(10_500)))
        assert len(list(bucket.keys(prefix="k"))) == 10_000
        writer.set("deleted", "again")
        writer.delete("deleted")
        writer.delete("kept")
        value = bytearray(b"v")
        writer.set("kept", value)
        value[0] = 0
    assert len(list(bucket.keys(prefix="k"))) == 10_501
    deleted, kept = bucket.get_many(["deleted", "kept"])
    assert (deleted, kept.text(), kept.ttl > 0) == (None, "v", True)


def test_a_writer_never_hides_a_failure(bucket, fault):
    bucket.set("old", "v")
    fault("fill-disks")
    writer = bucket.writer()
    writer.set("new", "v")
    writer.delete("old")
    for call in [writer.flush, writer.flush, lambda: writer.set("more", "v"), lambda: writer.__exit__(None)]:
        with pytest.raises(manykv.BatchError) as error:
            call()
        copy = pickle.loads(pickle.dumps(error.value))
        assert (copy.code, copy.applied, copy.not_applied, copy.unknown) == ("no-space", ["old"], ["new"], [])


@pytest.mark.filterwarnings("ignore:.*fork")  # the test has threads
def test_a_forked_process_shares_neither_connections_nor_writes(bucket, cluster):
    with Proxy(cluster.urls[0]) as proxy, manykv.connect(proxy.url, timeout=60) as client:
        shared = client.bucket(bucket.name)
        shared.increment("n")
        writer = shared.writer()
        writer.set("parent", "v")

        def count():
            key = str(os.getpid())
            assert [shared.increment(key) for _ in range(20)] == list(range(1, 21))

        def work():
            count()
            writer.flush()

        children = [multiprocessing.get_context("fork").Process(target=work, daemon=True) for _ in range(3)]
        for child in children:
            child.start()
        count()
        for child in children:
            child.join(LIMIT)
        assert [child.exitcode for child in children] == [0, 0, 0]
        assert proxy.connections >= 4
        assert shared.get("parent") is None
        writer.flush()
        assert shared.get("parent")


def test_clusters_start_in_parallel():
    def start(_):
        with Cluster(nodes=1) as cluster, manykv.connect(cluster.urls) as client:
            client.bucket("b").create()
            assert client.bucket("b").increment("n") == 1
        return cluster.dir.exists()

    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(start, range(3))) == [False] * 3


def test_a_cluster_says_why_it_does_not_start():
    with pytest.raises(FileNotFoundError, match="MANYKV_BINARY"):
        Cluster(binary="no-such-program")
    with pytest.raises(RuntimeError, match="--nodes 99, want 1 to 16"):
        Cluster(nodes=99)
