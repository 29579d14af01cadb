import pytest
from harness import COMMANDS, Driver, new_bucket

from manykv.testing import Cluster


@pytest.fixture(scope="session")
def cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def fault(cluster):
    """Causes faults, which must fire. They end with the test."""
    yield cluster.fault
    cluster.fault("heal")
    cluster.fault("require-fired")


@pytest.fixture(params=COMMANDS)
def language(request):
    return request.param


@pytest.fixture(scope="session")
def drivers():
    with Driver("python") as python, Driver("typescript") as typescript:
        yield {"python": python, "typescript": typescript}


@pytest.fixture
def driver(drivers, language):
    return drivers[language]


@pytest.fixture
def b(cluster, driver):
    return new_bucket(driver, cluster)
