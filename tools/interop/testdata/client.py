"""What programs do with redis-py. The environment says whom to connect to, the argument
what to do, as in common.js."""

import contextlib
import json
import os
import sys
import threading
import time

import redis

nodes = [(host, int(port)) for host, port in (addr.split(":") for addr in os.environ["REDIS_ADDR"].split(","))]
ca = os.environ.get("REDIS_CA")
options = dict(
    username=os.environ.get("REDIS_USER"), password=os.environ.get("REDIS_SECRET"),
    **({"ssl": True, "ssl_ca_certs": ca} if ca else {}))
checks = 0


def connect():
    if "REDIS_SENTINELS" in os.environ:
        return redis.Sentinel(nodes, sentinel_kwargs=dict(options, retry=None)).master_for("mymaster", **options)
    return redis.Redis(*nodes[0], **options)


def check(what, got, want):
    global checks
    checks += 1
    assert got == want, f"{what}: got {got!r}, want {want!r}"


def everything():
    r, other = connect(), connect()
    r.set("py:a", "ä")
    check("get", r.get("py:a").decode(), "ä")
    blob = b"py:\0\xff\r\n\x80"
    r.set(blob, blob)
    check("bytes", r.get(blob), blob)
    r.mset({"py:b": 1, "py:c": 2, "py:d": 3})
    check("mget", r.mget("py:b", "py:none", "py:d"), [b"1", None, b"3"])

    p = r.pipeline(transaction=False)
    for i in range(1000):
        p.set(f"py:many:{i}", i)
    for i in range(1000):
        p.get(f"py:many:{i}")
    check("pipeline", p.execute(), [True] * 1000 + [str(i).encode() for i in range(1000)])

    found = list(r.scan_iter(match="py:many:*", count=100))
    check("scan", (len(found), len(set(found))), (1000, 1000))

    with r.pipeline() as p:
        p.watch("py:a")
        other.set("py:a", "changed")
        p.multi()
        p.set("py:a", "mine")
        with contextlib.suppress(redis.WatchError):
            check("lost lock", p.execute(), None)
    check("lock", r.transaction(lambda p: p.multi() or p.set("py:a", "mine").get("py:a"), "py:a"), [True, b"mine"])
    check("several keys", r.pipeline().set("py:x", 1, ex=60).incr("py:y").incr("py:x").execute(), [True, 1, 2])

    hashes(r)
    scripts(r, other)

    p = other.pubsub(ignore_subscribe_messages=True)
    p.psubscribe("__keyevent@*")
    p.get_message(timeout=10)  # that it is subscribed
    r.set("py:told", 1)
    heard = None
    while heard != (b"__keyevent@0__:set", b"py:told"):
        message = p.get_message(timeout=10)
        heard = (message["channel"], message["data"])
    p.close()

    r.set("py:brief", 1, px=60_000)
    check("ttl", 0 < r.pttl("py:brief") <= 60_000, True)
    r.pexpire("py:brief", 100)
    while r.exists("py:brief"):  # the test's deadline ends it
        time.sleep(0.02)
    r.delete(*found, blob, "py:x", "py:y")
    print(checks, "checks passed")


def hashes(r):
    check("hset", r.hset("py:hash", mapping={"a": "ä", "b": 2}), 2)
    check("hmget", r.hmget("py:hash", "b", "none"), [b"2", None])
    check("hgetall", r.hgetall("py:hash"), {b"a": "ä".encode(), b"b": b"2"})
    check("hdel", r.hdel("py:hash", "a", "b"), 2)


def scripts(r, other):
    """What redis-py's own locks do, and Django's cache."""
    with r.lock("py:lock", timeout=60) as lock:
        check("a lock that another has", other.lock("py:lock").acquire(blocking=False), False)
        check("an extended lock", lock.extend(60) and r.ttl("py:lock") > 60, True)
    check("a released lock", r.exists("py:lock"), 0)

    increment = "if redis.call('EXISTS', KEYS[1]) == 1 then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end"
    check("a missing counter", r.eval(increment, 1, "py:missing", 1), None)
    r.set("py:hits", 0, ex=600)
    threads = [threading.Thread(target=lambda c=c: [c.eval(increment, 1, "py:hits", 1) for _ in range(25)]) for c in (r, other) * 2]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    check("100 increments", r.get("py:hits"), b"100")


def swap(r, key):
    with r.pipeline() as p:
        p.watch(key)
        n = int(p.get(key) or 0)
        p.multi()
        p.set(key, n + 1)
        try:
            p.execute()
            return True
        except redis.WatchError as err:
            if "ConnectionError" in str(err):  # redis-py's error also if only the answer to EXEC is missing
                raise redis.ConnectionError("no answer to EXEC") from err
            return False


def count():
    made, ended = {kind: {"made": 0, "unknown": 0, "failed": 0} for kind in ("incr", "lock")}, threading.Event()

    def work(kind, increment):
        r = connect()
        n, said = 0, None
        while not ended.is_set():
            n += 1
            try:
                if increment(r, f"{os.environ['REDIS_KEYS']}:{kind}:{n % 12}"):
                    made[kind]["made"] += 1
                    os.write(1, f"{kind}\n".encode())  # print would buffer the line, or mix it with another thread's
            except redis.RedisError as err:
                certain = isinstance(err, redis.BusyLoadingError) or any(word in str(err) for word in ("TRYAGAIN", "refused"))
                made[kind]["failed" if certain else "unknown"] += 1
                if said != repr(err):
                    said = repr(err)
                    print(f"{kind}: {said}", file=sys.stderr)
                time.sleep(0.05)
            time.sleep(0.002)

    workers = [threading.Thread(target=work, args=a) for a in (("incr", lambda r, key: r.incr(key)), ("lock", swap))]
    for w in workers:
        w.start()
    sys.stdin.read()
    ended.set()
    for w in workers:
        w.join()
    print(json.dumps(made))


count() if sys.argv[1] == "count" else everything()
