# The tools that test, measure and package the Python client. tools/linter has the linters.
channels:
  - conda-forge
  - nodefaults
dependencies:
  - python=3.15.1
  - flit-core=4.0.2
  - pip=26.2.1
  - pytest=9.1.1
  - redis-py=7.4.0 # only to compare with
