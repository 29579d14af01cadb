"""Ordinary programs with redis-py. They must print the same with a cluster as with Redis: see programs_test.go."""

import os
from concurrent.futures import ThreadPoolExecutor

import redis

clients = [redis.Redis(*addr.split(":"), decode_responses=True) for addr in os.environ["REDIS_ADDR"].split(",")]
one, two, three = clients
pool = ThreadPoolExecutor(len(clients))


def together(work):
    """Calls work(number, client) for all clients at the same time."""
    return list(pool.map(work, range(len(clients)), clients))


def default_pipelines():
    mixtures = 0
    for _ in range(100):
        together(lambda i, r: r.pipeline().set("user:name", i).hset("user:profile", "name", i).incr("user:edits").execute())
        mixtures += one.get("user:name") != one.hget("user:profile", "name")
    print("mixtures:", mixtures, "edits:", two.get("user:edits"))


def flag_after_data():
    def work(i, r):
        overtaken = 0
        for n in range(150):
            p = r.pipeline(transaction=False)
            if i == 0:
                p.set("report:data", n).set("report:ready", n).execute()
            else:
                ready, data = p.get("report:ready").get("report:data").execute()
                overtaken += int(ready or 0) > int(data or 0)
        return overtaken

    print("flags before their data:", together(work))


def limited_stock():
    def buy(p):
        left = int(p.get("shop:stock"))
        p.multi()
        if left > 0:
            p.set("shop:stock", left - 1).hincrby("shop:sales", "count", 1)

    one.set("shop:stock", 40)
    together(lambda _, r: [r.transaction(buy, "shop:stock", "shop:sales") for _ in range(20)])
    print("stock:", two.get("shop:stock"), two.hgetall("shop:sales"))


def lock_held_meanwhile():
    for name, hold in (
        ("commands", lambda: (two.set("job:lock", 1, nx=True), two.delete("job:lock"))),
        ("a pipeline", lambda: two.pipeline(transaction=False).set("job:lock", 1).delete("job:lock").execute()),
        ("a transaction", lambda: two.pipeline().set("job:lock", 1).delete("job:lock").execute()),
        ("nobody", lambda: two.delete("job:lock")),
    ):
        with one.pipeline() as p:
            p.watch("job:lock")
            hold()
            p.multi()
            try:
                print("a lock held by", name, p.set("job:result", 1).execute())
            except redis.WatchError:
                print("a lock held by", name, "aborts")


def unique_names():
    winners = []
    for n in range(30):
        won = together(lambda i, r, n=n: r.msetnx({f"mail:{n}:{i}": i, f"login:{n}": i}))
        winners.append((sum(won), one.exists(*(f"mail:{n}:{i}" for i in range(3)))))
    print("winners, and their addresses:", set(winners))


def new_session_id():
    one.hset("session:old", mapping={"user": "ann"})
    one.expire("session:old", 3600)
    print("rename:", two.rename("session:old", "session:new"), three.hgetall("session:new"), three.ttl("session:new") > 0)
    print("copy:", one.copy("session:new", "session:backup"), two.renamenx("session:backup", "session:new"))
    results = one.pipeline().rename("session:old", "x").incr("session:new").incr("session:count").execute(raise_on_error=False)
    print("errors in a transaction:", [str(result).split("caused error: ")[-1] for result in results])


def combined_limits():
    take = one.register_script("""
        for i, key in ipairs(KEYS) do
            if tonumber(redis.call('get', key) or 0) >= tonumber(ARGV[i]) then return 0 end
        end
        for _, key in ipairs(KEYS) do redis.call('incr', key) redis.call('expire', key, 3600) end
        return 1""")
    allowed = together(lambda i, r: sum(take([f"limit:user:{i}", "limit:team"], [15, 30], r) for _ in range(20)))
    print("allowed:", sum(allowed), one.get("limit:team"))
    p = two.pipeline()
    take(["limit:a", "limit:b"], [1, 1], p)
    take(["limit:b", "limit:c"], [1, 1], p)
    print("scripts in the default pipeline:", p.mget("limit:a", "limit:b", "limit:c").execute())
    print("different random numbers:", len({r.eval("return math.random(1e9)", 0) for r in clients * 3}))
    print("seeded:", one.eval("math.randomseed(42) return {math.random(1e9), math.random(1e9)}", 0))


def large_cache_fill():
    p = one.pipeline()
    for i in range(2000):
        p.setex(f"cache:{i}", 3600, f"{i:04}" * 750)
    print("a transaction of 6 MB:", set(p.execute()), two.get("cache:1999")[:8], three.delete(*(f"cache:{i}" for i in range(3000))))


for program in (default_pipelines, flag_after_data, limited_stock, lock_held_meanwhile, unique_names, new_session_id, combined_limits, large_cache_fill):
    program()
