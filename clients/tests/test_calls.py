"""Both clients on a healthy cluster."""

import socket

import pytest
from harness import Bucket, Proxy, fails, raw, texts

ODD_KEYS = ["", ".", "..", "a//b", "a b+c%20?#&=", '"version":12', "line\nbreak\u2028", "é🙂", "\0", "k" * 4096]


def test_values_are_text_or_bytes_and_stay_unparsed(b):
    values = ["", "null", '{"value":12345678901234567890}', "\ufeff12", "é🙂\n\\", b"", b"plain", bytes(range(256))]
    keys = [str(i) for i in range(len(values))]
    b.set_many(list(zip(keys, values, strict=True)))
    for key, value in zip(keys, values, strict=True):
        b.set("single" + key, value)

    for prefix in ["", "single"]:
        found = b.get_many([prefix + key for key in keys])
        assert [raw(entry) for entry in found] == [v.encode() if isinstance(v, str) else v for v in values]
        assert texts(found) == [*values[:5], "", "plain", None]


def test_any_text_is_a_key(b):
    for key in ODD_KEYS:
        b.set(key, key)
    assert texts(b.get_many(ODD_KEYS)) == ODD_KEYS
    assert sorted(b.keys()) == sorted(ODD_KEYS)
    assert b.keys(prefix="a b+") == ["a b+c%20?#&="]
    assert [b.delete(key) for key in [*ODD_KEYS, "."]] == [True] * len(ODD_KEYS) + [False]
    assert b.get(".") is None


def test_batches_take_any_number_of_keys_in_order(b):
    keys = [f"k{n}" for n in range(20_001)]
    b.set_many([["k20000", "old"], *[[key, key] for key in keys], ["k0", "new"]])
    assert texts(b.get_many(["none", *reversed(keys), "k1"])) == [None, *keys[:0:-1], "new", "k1"]
    assert sorted(b.keys(prefix="k1")) == sorted(key for key in keys if key.startswith("k1"))
    b.delete_many([*keys, "none", "k0"])
    assert b.keys() == []
    assert (b.get_many([]), b.set_many({}), b.delete_many([])) == ([], None, None)


def test_large_values(b):
    largest = bytes(range(256)) * (1 << 15)
    pairs = {"a": "€" * 1_500_000, "b": "€" * 1_500_000, "a b/..": largest, "c": "small"}
    b.set_many(pairs, ttl=600)
    found = b.get_many(list(pairs))
    assert [entry["text"] or raw(entry) for entry in found] == list(pairs.values())
    assert all(entry["ttl"] for entry in found)

    with fails("conflict"):
        b.set("a b/..", largest, if_version=0)
    b.set("c", largest, if_version=found[3]["version"])
    with fails("too-large") as error:
        b.set_many({"before": "1", "huge": largest + b"!", "after": "1"})
    assert (error.value.applied, error.value.not_applied, error.value.unknown) == (["before"], ["huge", "after"], [])


def test_ttls(b, cluster):
    b.set("one", "1", ttl=600)
    b.set_many({"many": "1"}, ttl=600.5)
    b.increment("counter", ttl=600)
    b.set_many({"lasting": "1", "{t}shortened": "1"})
    b.set("{t}prolonged", "1", ttl=600)
    b.change([{"key": "{t}shortened", "ttl": 600}, {"key": "{t}prolonged", "ttl": 0}])
    assert 400 < b.get("one")["ttl"] <= 600.001
    assert b.get("lasting")["ttl"] is None

    cluster.fault("advance-time", "601s")
    assert sorted(b.keys()) == ["lasting", "{t}prolonged"]


def test_conditional_writes(b):
    first = b.set("k", "1", if_version=0)
    assert b.get("k")["version"] == first
    second = b.set("k", "2", if_version=first)
    for version in [0, first, second + 1]:
        with fails("conflict"):
            b.set("k", "3", if_version=version)
        with fails("conflict"):
            b.delete("k", if_version=version)
    assert b.get("k")["text"] == "2"
    assert b.delete("k", if_version=second)


def test_counters_are_exact(b):
    assert b.increment("n", 2**53) == 2**53
    assert [b.increment("n") for _ in range(3)] == [2**53 + 1, 2**53 + 2, 2**53 + 3]
    assert b.increment("low", -(2**63)) == -(2**63)
    with fails("invalid"):
        b.increment("low", -1)


def test_changes_are_atomic(b):
    version = b.change([{"key": "{a}1", "value": "x", "if_version": 0}, {"key": "{a}2", "value": b"\xff"}])
    assert [entry["version"] for entry in b.get_many(["{a}1", "{a}2"])] == [version, version]
    with fails("conflict"):
        b.change([{"key": "{a}2", "delete": True}, {"key": "{a}1", "if_version": version + 1}])
    assert b.get("{a}2")
    b.change([{"key": "{a}2", "delete": True}, {"key": "{a}1", "if_version": version}])
    assert b.keys() == ["{a}1"]
    with fails("invalid", "slot"):
        b.change([{"key": f"k{n}", "value": "x"} for n in range(5)])


def test_buckets(b):
    b.create(hash_tags=True)
    other = Bucket(b.driver, b.name + "-other", **b.settings)
    with fails("no-such-bucket"):
        other.get("k")
    with fails("no-such-bucket") as error:
        other.set_many({"k": "v"})
    assert error.value.not_applied == ["k"]

    other.create(ordered=True, one_slot=True)
    other.change([{"key": key, "value": ""} for key in "dbca"])
    assert other.keys() == list("abcd")


def changes(watch, count):
    """Returns the next events that are more than a token."""
    events = []
    while len(events) < count:
        event = watch()
        if event["type"] != "progress":
            events.append(event)
    return events


def test_a_watch_resumes_after_its_token(b):
    version = b.set("w1", b"\xff")
    watch = b.watch(prefix="w", present=True)
    reset, present, ready = changes(watch, 3)
    assert (reset["type"], present["type"], ready["type"]) == ("reset", "set", "ready")
    assert (present["key"], raw(present["entry"]), present["entry"]["version"]) == ("w1", b"\xff", version)

    b.set("other", "x")
    b.set("w1", "two\n\nlines" * 20_000)
    b.delete("w1")
    for events in [changes(watch, 2), changes(b.watch(prefix="w", after=ready["token"]), 2)]:
        assert [(event["type"], event["key"]) for event in events] == [("set", "w1"), ("delete", "w1")]
        assert events[0]["entry"]["text"] == "two\n\nlines" * 20_000
    with fails("invalid"):
        b.watch(after="not a\ntoken")()


def test_connections_stay_open(b, cluster):
    with Proxy(cluster.urls[0]) as proxy:
        through = b.using(urls=proxy.url)
        for _ in range(10):
            through.set("k", "v" * 5000)
            through.get("k")
            with fails("conflict"):
                through.delete("k", if_version=0)
        assert proxy.connections <= 3  # fetch may open another while it is still releasing the last


def test_a_hash_is_not_taken_for_a_value(cluster, driver, language):
    host, port = cluster.redis[0].split(":")
    with socket.create_connection((host, port)) as redis:
        redis.sendall(f"HSET {language} a 1\r\n".encode())
        assert redis.recv(100) == b":1\r\n"
    with fails("misuse", "holds a hash"):
        Bucket(driver, "redis", urls=cluster.urls).get(language)


@pytest.mark.parametrize(
    ("method", "args", "options", "says"),
    [
        ("set", ["k", 1], {}, "want"),
        ("set", ["k", None], {"if_version": 0}, "want"),
        ("set", ["k", {"a": 1}], {}, "want"),
        ("set", [1, "v"], {}, "want"),
        ("set", ["k", "\ud800"], {}, "surrogate"),
        ("set", ["k", "v"], {"ttl": 0}, "want seconds"),
        ("set", ["k", "v"], {"ttl": "60"}, "want seconds"),
        ("set", ["k", "v"], {"expires": 60}, "expires"),
        ("set_many", [{"k": "v", "last": 1}], {}, "want"),
        ("set_many", [["kv"]], {}, "want"),
        ("get_many", ["key"], {}, "want"),
        ("delete_many", ["key"], {}, "want"),
        ("increment", ["k", 1.5], {}, "want"),
        ("get_partial", [["k"]], {"wait": -1}, "want seconds"),
    ],
)
def test_bad_arguments_are_refused_before_any_request(driver, method, args, options, says):
    with socket.create_server(("127.0.0.1", 0)) as silent, fails("misuse", says):
        bucket = Bucket(driver, "b", urls=f"http://127.0.0.1:{silent.getsockname()[1]}", timeout=1)
        getattr(bucket, method)(*args, **options)


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        ({"urls": []}, "MANYKV_URL"),
        ({"urls": "127.0.0.1:9400"}, "want http://HOST:PORT"),
        ({"urls": "http://user:hidden@127.0.0.1:9400"}, "want http://HOST:PORT"),
        ({"timeout": 5000}, "at most 300"),
        ({"secret": "two\nhidden"}, "ASCII"),
    ],
)
def test_bad_settings(cluster, driver, settings, says):
    with fails("misuse", says) as error:
        Bucket(driver, "b", **{"urls": cluster.urls} | settings).get("k")
    assert "hidden" not in error.value.message
