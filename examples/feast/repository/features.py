"""The features of a driver, read from a Parquet file that run.py writes."""

from feast import Entity, FeatureView, Field, FileSource, ValueType
from feast.types import Array, Float64, Int64, String

driver = Entity(name="driver", join_keys=["driver_id"], value_type=ValueType.INT64)

driver_stats = FeatureView(
    name="driver_stats",
    entities=[driver],
    schema=[
        Field(name="trips", dtype=Int64),
        Field(name="rating", dtype=Float64),
        Field(name="city", dtype=String),
        Field(name="embedding", dtype=Array(Float64)),
    ],
    source=FileSource(path="drivers.parquet", timestamp_field="event_timestamp"),
)
