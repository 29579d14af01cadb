"""The plugin that pytest loads. It is apart from manykv.testing, which other test runners can then use."""

from collections.abc import Iterator

import pytest

from .testing import Cluster


@pytest.fixture
def manykv_cluster() -> Iterator[Cluster]:
    """A manykv.testing.Cluster of three nodes, only for this test."""
    with Cluster() as cluster:
        yield cluster
