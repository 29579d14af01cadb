"""Materializes features with Feast into each given Redis address, reads them back, and prints the times.

Every result must equal the source data, so all addresses return the same results.
"""

import argparse
import os
import shutil
import statistics
import sys
import tempfile
import time
from contextlib import redirect_stdout
from datetime import UTC, datetime, timedelta
from pathlib import Path

os.environ["FEAST_USAGE"] = "False"  # versions that report their usage read this on import

import pandas as pd
from feast import FeatureStore
from repository.features import driver, driver_stats

BATCH = 1000  # entities in one call of get_online_features
FEATURES = ["trips", "rating", "city", "embedding"]
START = datetime(2025, 1, 1, tzinfo=UTC)

type Row = dict[str, object]


def features(driver_id: int, day: int) -> Row:
    """Returns the features of a driver on a day."""
    return {
        "trips": driver_id + day,
        "rating": (driver_id + day) % 500 / 100,
        "city": ["Zürich", "Lagos", "東京"][(driver_id + day) % 3],
        "embedding": [driver_id / (i + 1) + day for i in range(8)],
    }


def materialize(store: FeatureStore, rows: dict[int, Row], day: int) -> float:
    """Writes the rows of a day to the source file, and returns the seconds that it takes to materialize them."""
    at = START + timedelta(days=day)
    table = pd.DataFrame({"driver_id": i, "event_timestamp": at, **row} for i, row in rows.items())
    table.to_parquet(store.repo_path / "drivers.parquet")
    store.apply([driver, driver_stats])  # reads the file's schema
    began = time.perf_counter()
    store.materialize(at - timedelta(hours=1), at + timedelta(hours=1))
    return time.perf_counter() - began


def verify(store: FeatureStore, rows: dict[int, Row]) -> list[float]:
    """Reads all drivers and a batch of unknown ones, and returns the seconds of each call for known drivers."""
    names = [f"driver_stats:{name}" for name in FEATURES]
    seconds = []
    known = [range(first, min(first + BATCH, len(rows))) for first in range(0, len(rows), BATCH)]
    for ids in [*known, range(len(rows), len(rows) + BATCH)]:
        entities = [{"driver_id": i} for i in ids]
        began = time.perf_counter()
        response = store.get_online_features(names, entities)
        seconds.append(time.perf_counter() - began)
        columns = response.to_dict()
        for at, i in enumerate(ids):
            got = {name: column[at] for name, column in columns.items()}
            want = {"driver_id": i, **rows.get(i, dict.fromkeys(FEATURES))}
            if got != want:
                sys.exit(f"{os.environ['ONLINE_STORE']}: got {got}, want {want}")
    return seconds[:-1]


def run(address: str, count: int) -> str:
    """Materializes count drivers, updates every tenth, and deletes them. Returns the times as cells of a table."""
    os.environ["ONLINE_STORE"] = address
    with tempfile.TemporaryDirectory() as folder, redirect_stdout(sys.stderr):
        shutil.copy(Path(__file__).parent / "repository/feature_store.yaml", folder)
        store = FeatureStore(folder)
        rows = {i: features(i, 0) for i in range(count)}
        updates = {i: features(i, 1) for i in range(0, count, 10)}
        try:
            first = materialize(store, rows, 0)
            reads = verify(store, rows)
            second = materialize(store, updates, 1)
            reads += verify(store, rows | updates)
        finally:
            store.teardown()
    return f"{first:.1f} s | {second:.1f} s | {statistics.median(reads) * 1000:.0f} ms"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("addresses", nargs="+", metavar="HOST:PORT")
    parser.add_argument("--entities", type=int, default=100_000, help="number of drivers (default: %(default)s)")
    args = parser.parse_args()
    if args.entities < 1:
        parser.error("--entities must be at least 1")
    table = [f"| | materialize {args.entities:,} | update a tenth | get_online_features of {BATCH:,}, median |", "|---|--:|--:|--:|"]
    for address in args.addresses:
        run(address, 10)  # Feast imports modules on first use, which would slow down only the first address
        table.append(f"| {address} | {run(address, args.entities)} |")
    print(*table, "", f"All results are right for {args.entities:,} entities and {BATCH:,} missing ones, before and after the update.", sep="\n")


if __name__ == "__main__":
    main()
