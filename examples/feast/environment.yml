name: feast
channels:
  - conda-forge
  - nodefaults
dependencies:
  - feast=0.59.0
  - python=3.14
  - dask-core=2026.8.0
  - numpy=2.5.5
  - pandas=2.3.3
  - protobuf=6.33.5
  - pyarrow=24.0.0
  - redis-py=7.4.0
  - hiredis=3.3.1
  - redis-server=8.8.0 # only to compare with
