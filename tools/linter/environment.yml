# The linters for Python. They run on the oldest version that the client supports.
channels:
  - conda-forge
  - nodefaults
dependencies:
  - python=3.11
  - mypy=2.3.0
  - pytest=9.1.1 # for the types of the fixture
  - ruff=0.16.9
