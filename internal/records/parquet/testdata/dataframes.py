"""Writes the files of dataframes_test.go, and the tables of package transfer. Needs pandas, pyarrow, polars, duckdb and fastparquet."""
import base64
import datetime as dt
import json
import shutil
import uuid

import duckdb
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

pd.options.future.infer_string = False  # fastparquet cannot write the new type of strings
options = {"write_statistics": False, "use_dictionary": False, "compression": "none"}
span = dt.timedelta(seconds=90)
at = dt.datetime(2026, 7, 1, 12, tzinfo=dt.UTC)


def with_metadata(name, columns, metadata):
    """Writes plain columns with the metadata of another program."""
    table = pa.table(columns)
    with pq.ParquetWriter(name, table.schema, store_schema=False, **options) as w:
        w.write_table(table)
        w.add_key_value_metadata(metadata)


def arrow_schema(fields):
    return {"ARROW:schema": base64.b64encode(pa.schema(fields).serialize().to_pybytes())}


# Durations of 90 s and 25 h in a column named ttl.
ttl = {"key": ["a", "b", "c"], "value": ["1", "2", "3"], "ttl": [span, dt.timedelta(hours=25), None]}
for unit in ["s", "ms", "us", "ns"]:
    table = pa.table(ttl | {"ttl": pa.array(ttl["ttl"], pa.duration(unit))})
    pq.write_table(table, f"ttl-{unit}.parquet", **options)
pl.DataFrame(ttl).write_parquet("ttl-polars.parquet")
pd.DataFrame(ttl).astype({"ttl": "timedelta64[ns]"}).to_parquet("ttl-fastparquet.parquet", engine="fastparquet")
duckdb.sql("""COPY (FROM (VALUES ('a', '1', INTERVAL 90 SECOND), ('b', '2', INTERVAL '1 day 1 hour'), ('c', '3', NULL))
    t(key, value, ttl)) TO 'ttl-duckdb.parquet'""")
duckdb.sql("""COPY (FROM (VALUES ('a', '1', 'infinity'::TIMESTAMPTZ), ('b', '2', '-infinity'::TIMESTAMPTZ))
    t(key, value, expires)) TO 'expires-infinity.parquet'""")
duckdb.sql("COPY (SELECT 'a' AS key, '1' AS value, INTERVAL 1 MONTH ttl) TO 'ttl-months.parquet'")

pq.write_table(pa.table({
    "id": pa.array([span], pa.duration("s")),
    "list": pa.array([[-1500, None, 0]], pa.list_(pa.duration("ms"))),
    "struct": pa.array([{"n": 1, "d": 1}], pa.struct({"n": pa.int64(), "d": pa.duration("ns")})),
    "map": pa.array([[(1, 2)]], pa.map_(pa.duration("s"), pa.duration("us"))),
    "category": pa.array([span], pa.duration("ms")).dictionary_encode(),
    "uuid": pa.array([uuid.UUID(int=1).bytes], pa.uuid()),
    "json": pa.array(['{"a": 1}'], pa.json_()),
    "bool8": pa.ExtensionArray.from_storage(pa.bool8(), pa.array([2], pa.int8())),
    "tensor": pa.FixedShapeTensorArray.from_numpy_ndarray(np.arange(4).reshape(1, 2, 2)),
    "paris": pa.array([at], pa.timestamp("s", "Europe/Paris")),
    "latest": pa.array([2**63 - 1], pa.timestamp("ns")),
}), "arrow.parquet", **options)
pq.write_table(pa.table({"id": [1], "local": [at.replace(tzinfo=None)], "utc": [at]}), "arrow-int96.parquet",
               use_deprecated_int96_timestamps=True, **options)

pl.DataFrame([
    pl.Series("id", [-1], pl.Int128),
    pl.Series("signed", [[-2**127, 2**127 - 1, 258]], pl.List(pl.Int128)),
    pl.Series("unsigned", [2**128 - 2], pl.UInt128),
    pl.Series("half", [1.5], pl.Float16),
    pl.Series("category", ["x"], pl.Categorical),
    pl.Series("enum", ["y"], pl.Enum(["x", "y"])),
    pl.Series("array", [[span]], pl.Array(pl.Duration("ns"), 1)),
    pl.Series("struct", [{"d": span}]),
    pl.Series("time", [dt.time(1, 2, 3)]),
]).write_parquet("polars.parquet", statistics=False)

duckdb.sql("""COPY (SELECT 1 id, ['infinity'::DATE, '-infinity'] AS day, ['infinity'::TIMESTAMP, '-infinity'] us,
    'infinity'::TIMESTAMP_NS ns, '24:00:00'::TIME midnight, [INTERVAL '14 months 2 days 3.5 seconds', INTERVAL 0 DAY] span,
    'POINT(1 2)'::GEOMETRY place) TO 'duckdb-limits.parquet'""")

moment = "1969-08-14 10:20:30.123456789"
frame = pd.DataFrame({"id": [1]} | {f: [pd.Period(moment, f)] for f in ["Y", "Q", "Q-MAR", "M", "2M", "W", "W-WED", "D", "h", "min", "s", "ms", "ns"]})
print(frame.astype(str).iloc[0].to_dict())  # what the test expects
frame.to_parquet("periods.parquet", **options)
pd.DataFrame({"id": [1], "day": [pd.Period("2026-07-01", "B")]}).to_parquet("business-days.parquet", **options)
pd.DataFrame({
    "id": [1],
    "interval": pd.arrays.IntervalArray.from_breaks([dt.timedelta(0), span], closed="left"),
    "category": pd.Categorical(["x"]),
    "nullable": pd.array([None], "Int64"),
    "Name": ["A"],
    "name": ["a"],
    "ID": [2],
}).to_parquet("pandas.parquet", **options)
pd.DataFrame({"id": [1], "span": [-span], "paris": [pd.Timestamp(at).tz_convert("Europe/Paris")], "category": pd.Categorical(["x"])}
             ).to_parquet("fastparquet.parquet", engine="fastparquet")

frame = pd.DataFrame({"v": ["a", "b"]})
ranged = frame.set_axis(pd.RangeIndex(10, 0, -5, name="id"))
ranged.to_parquet("index-range.parquet", row_group_size=1, **options)
pq.write_table(pa.Table.from_pandas(ranged).slice(1), "index-stale.parquet", **options)
frame.to_parquet("index-default.parquet", **options)
frame.set_axis(pd.period_range("2026-12", periods=2, freq="M", name="id")).to_parquet("index-named.parquet", **options)
frame.set_axis(pd.MultiIndex.from_arrays([["x", "y"], [1, 2], [3, 4]], names=["id", None, "n"])).to_parquet("index-levels.parquet", **options)

# Rust's Arrow and Spark write these types as plain integers.
with_metadata("plain-times.parquet", {"id": [1], "at": [86400], "day": [86400000], "time": pa.array([61], pa.int32())},
              arrow_schema({"id": pa.int64(), "at": pa.timestamp("s", "UTC"), "day": pa.date64(), "time": pa.time32("s")}))
with_metadata("spark.parquet", {"id": [1], "spans": [[90000000]], "months": pa.array([-14], pa.int32())},
              {"org.apache.spark.sql.parquet.row.metadata": json.dumps({"type": "struct", "fields": [
                  {"name": "id", "type": "long"},
                  {"name": "spans", "type": {"type": "array", "elementType": "interval day to second"}},
                  {"name": "months", "type": "interval year to month"}]})})
with_metadata("other-schema.parquet", {"id": [1], "n": [2]}, arrow_schema({"id": pa.int64(), "d": pa.duration("s")}))

# Valid, but unusual.
pd.DataFrame({"id": ["a"], "n": [1]}).to_parquet("old-lz4.parquet", engine="fastparquet", compression="LZ4")

# The same partitioned table from each writer.
parts = pa.table({"id": [1, 2, 3], "year": [2025, 2026, 2026], "city": ["a/b c+é=%", None, "007"]})
for name in ["pyarrow", "duckdb", "polars"]:
    shutil.rmtree(f"parts-{name}", ignore_errors=True)
pq.write_to_dataset(parts, "parts-pyarrow", partition_cols=["year", "city"], basename_template="part-{i}.parquet", **options)
duckdb.sql("COPY parts TO 'parts-duckdb' (FORMAT parquet, PARTITION_BY (year, city))")
pl.from_arrow(parts).write_parquet("parts-polars", partition_by=["year", "city"])
