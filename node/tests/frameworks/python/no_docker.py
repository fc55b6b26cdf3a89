"""A plugin for pytest: the tests of limits start their servers with Docker, and here these run already."""

from unittest.mock import Mock

import pytest


@pytest.fixture(scope="session")
def docker_services():
    return Mock()


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef):
    # It would look for a route to another host, which only containers need.
    if fixturedef.argname == "host_ip_env":
        fixturedef.func = lambda: None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item):
    # The fixture sends `flush_all noreply`. A cluster takes milliseconds for it, and would drop the test's first write.
    if item.get_closest_marker("memcached") and (client := item.funcargs.get("fixture")):
        client.version()
