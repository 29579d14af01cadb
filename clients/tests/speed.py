"""Compares each client with its language's Redis library, on three local nodes.

One caller reads or writes batches of 1,000 values of 256 bytes. Each read also takes the values out of its result.
The two clients take turns, so that both meet the same machine.
"""

import argparse
import json
import os
import subprocess
import time
from pathlib import Path

import redis

import manykv
from manykv.testing import Cluster

KEYS, VALUE_BYTES, ROUNDS = 1000, 256, 3


def measure(call, seconds):
    """Returns the number of calls, their time, and this process's CPU time."""
    calls, began, cpu = 0, time.perf_counter(), time.process_time()
    while time.perf_counter() - began < seconds:
        call()
        calls += 1
    return [calls, time.perf_counter() - began, time.process_time() - cpu]


def compare(calls, seconds):
    for call in calls:  # warms up
        measure(call, seconds / ROUNDS / 2)
    rounds = [[measure(call, seconds / ROUNDS) for call in calls] for _ in range(ROUNDS)]
    return [[sum(column) for column in zip(*samples, strict=True)] for samples in zip(*rounds, strict=True)]


def python_rows(cluster, seconds, kind):
    """speed.mjs does the same for TypeScript."""
    text = kind == "text"
    pairs = {f"key:{n}": os.urandom(VALUE_BYTES // 2).hex() if text else os.urandom(VALUE_BYTES) for n in range(KEYS)}
    keys = list(pairs)
    theirs = redis.Redis.from_url(f"redis://{cluster.redis[0]}", decode_responses=text, socket_timeout=60)
    ours = manykv.connect(cluster.urls).bucket("speed")
    ours.create()

    def read():
        return [entry.text() if text else entry.bytes for entry in ours.get_many(keys)]

    yield "write", compare([lambda: ours.set_many(pairs), lambda: theirs.mset(pairs)], seconds)
    assert read() == theirs.mget(keys) == list(pairs.values())
    yield "read", compare([read, lambda: theirs.mget(keys)], seconds)


def typescript_rows(cluster, seconds, kind):
    command = ["node", Path(__file__).with_name("speed.mjs"), cluster.urls[0], cluster.redis[0], str(seconds), kind]
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=3, help="for each client in each row")
    seconds = parser.parse_args().seconds

    print("| client | values | call | keys/s | Redis library | ratio | client's CPU, µs/key | Redis library's |")
    print("|---|---|---|--:|--:|--:|--:|--:|")
    with Cluster() as cluster:
        for language, rows in [("Python", python_rows), ("TypeScript", typescript_rows)]:
            for kind in ["text", "bytes"]:
                for call, samples in rows(cluster, seconds, kind):
                    ours, theirs = (calls * KEYS / took for calls, took, _ in samples)
                    cpu = " | ".join(f"{1e6 * cpu / calls / KEYS:.1f}" for calls, _, cpu in samples)
                    print(
                        f"| {language} | {kind} | {call} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} | {cpu} |"
                    )


if __name__ == "__main__":
    main()
