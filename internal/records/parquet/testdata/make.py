"""Writes the Parquet files in this directory with two other implementations. Needs pyarrow and duckdb."""
import datetime as dt
import decimal

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

at = dt.datetime(2026, 12, 31, 23, 59, 59, 125000)


def first(value, type):
    return pa.array([value, None], type)


pq.write_table(pa.table({
    "id": [1, -2],
    "text": ['é"\n', ""],
    "bytes": first(b"\x00\xff", pa.binary()),
    "bool": [True, False],
    "u64": first(2**64 - 1, pa.uint64()),
    "u32": first(2**32 - 1, pa.uint32()),
    "half": pa.array([-1.5, 2**-24], pa.float32()).cast(pa.float16()),
    "f32": pa.array([0.1, float("nan")], pa.float32()),
    "f64": [1e21, float("-inf")],
    "money": pa.array([decimal.Decimal("-0.50"), decimal.Decimal("123456789012345678901.25")], pa.decimal128(30, 2)),
    "day": first(dt.date(1969, 12, 31), pa.date32()),
    "time": first(at.time(), pa.time64("us")),
    "utc": first(at, pa.timestamp("ms", "UTC")),
    "local": first(at, pa.timestamp("ns")),
    "none": [None, None],
}), "types.parquet", store_schema=False)

pq.write_table(pa.table({
    "id": ["a", "b", "c"],
    "list": [[1, None, 3], [], None],
    "matrix": [[[1], [], [2, 3]], [None], [[4]]],
    "struct": [{"z": "x", "a": [{"n": 1}, {"n": None}]}, None, {"z": None, "a": []}],
    "map": pa.array([[(2, ["x", "y"]), (1, None)], [], None], pa.map_(pa.int32(), pa.list_(pa.string()))),
}), "nested.parquet", store_schema=False, row_group_size=2)

pq.write_table(pa.table({"key": ["a"], "value": [b"\xff"], "expires": pa.array([at], pa.timestamp("ms", "UTC")), "__index_level_0__": [7]}),
               "int96.parquet", store_schema=False, use_deprecated_int96_timestamps=True)

# The same 40 rows in each compression, page version and encoding.
rows = pa.table({"id": [f"key{i}" for i in range(40)], "n": list(range(40)), "odd": [i % 2 == 1 for i in range(40)], "s": ["x"] * 40})
options = {"store_schema": False, "write_statistics": False}
for codec in ["snappy", "gzip", "brotli", "zstd", "lz4"]:
    pq.write_table(rows, f"rows-{codec}.parquet", compression=codec, **options)
pq.write_table(rows, "rows-v1.parquet", compression="none", **options)
pq.write_table(rows, "rows-v2.parquet", compression="none", data_page_version="2.0", use_dictionary=False, **options,
               column_encoding={"id": "DELTA_BYTE_ARRAY", "n": "DELTA_BINARY_PACKED", "odd": "RLE", "s": "DELTA_LENGTH_BYTE_ARRAY"})
pq.write_table(rows, "rows-checksums.parquet", data_page_version="2.0", write_page_checksum=True, row_group_size=30, **options)
duckdb.sql("COPY rows TO 'rows-duckdb.parquet'")

duckdb.sql("""COPY (SELECT '00112233-4455-6677-8899-aabbccddeeff'::UUID id, '{"a": [1]}'::JSON doc, -1.5::DECIMAL(4,2) price,
    [0.5, 2]::FLOAT[2] vector, INTERVAL 1 DAY span) TO 'duckdb.parquet'""")

# 4 MiB of zeros in a few hundred bytes.
pq.write_table(pa.table({"key": ["a"], "value": ["v"], "large": [bytes(4 << 20)]}), "large-page.parquet", compression="zstd", **options)
