"""Both clients with users, TLS and a private CA."""

import re
import time

import pytest
from harness import Bucket, Driver, fails, manykv

from manykv.testing import Cluster


@pytest.fixture(scope="module")
def secured():
    with Cluster(nodes=1) as cluster:
        settings = cluster.dir / "n1.toml"
        settings.write_text(re.sub(r"(?m)^http = .*$", "api_tls = true", settings.read_text()))
        cluster.fault("restart", "n1")
        manykv(cluster, "bucket", "create", "mine")
        manykv(cluster, "user", "add", "client", "--role=admin", "--bucket=*")
        secret = manykv(cluster, "user", "add", "app", "--role=write", "--bucket=mine", "--secret")
        yield cluster.urls[0].replace("http:", "https:"), secret, str(cluster.dir / "certs/ca.crt")


def test_secrets_and_a_private_ca(secured, language):
    url, secret, ca = secured
    with Driver(language, MANYKV_URL=f"{url}/, {url}", MANYKV_TOKEN=secret + "\n", NODE_EXTRA_CA_CERTS=ca) as driver:
        mine = Bucket(driver, "mine", ca_file=ca)
        watch = mine.watch()
        assert watch()["type"] == "start"
        mine.set("k", language * 200_000)
        assert mine.get("k")["text"] == language * 200_000
        while (event := watch())["type"] == "progress":
            pass
        assert event["key"] == "k"

        with fails("access-denied"):
            Bucket(driver, "theirs", ca_file=ca).get("k")
        for wrong in ["", "wrong"]:
            with fails("unauthenticated"):
                mine.using(secret=wrong).set("k", "v")


def test_an_untrusted_node_fails_at_once(secured, driver):
    url, secret, _ = secured
    began = time.monotonic()
    with fails("unavailable", "certificate") as error:
        Bucket(driver, "mine", urls=url, secret=secret, timeout=100).set_many({"k": "v"})
    assert time.monotonic() - began < 50
    assert error.value.not_applied == ["k"]
