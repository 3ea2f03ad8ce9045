"""Each test gets its own internet. A failure shows the logs of all its programs."""

import contextlib
import shutil

import pytest
from cluster import Cluster
from network import Internet, Server

from lib.launcher import cpu_priority

LOG_LINES = 40
INTERNET = pytest.StashKey()


@pytest.fixture(autouse=True)
def priority(request):
    """A program that waits for a core looks like a slow line, and clients then rightly choose other routes."""
    with cpu_priority() if request.node.get_closest_marker("needs_cpu") else contextlib.nullcontext():
        yield


@pytest.fixture
def internet(request, tmp_path):
    internet = Internet(tmp_path)
    request.node.stash[INTERNET] = internet
    yield internet
    internet.close()
    panics = [process.log() for process in internet.processes() if "panicked" in process.log()]
    shutil.rmtree(tmp_path)
    assert not panics, "\n".join(panics)


@pytest.fixture
def cluster(internet):
    """One replica on a rented server."""
    return Cluster(Server(internet, "server"))


@pytest.fixture
def plain_cluster(internet):
    """Like `cluster`, but it does not encrypt."""
    return Cluster(Server(internet, "server"), encrypts=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    internet = item.stash.get(INTERNET, None)
    if report.failed and call.when != "teardown" and internet:
        for process in internet.processes():
            # The tests' own polling fills the audit log.
            lines = [line for line in process.log().splitlines() if "caller=operator" not in line]
            if lines:
                title = str(process.log_file.relative_to(internet.directory))
                report.sections.append((title, "\n".join(lines[-LOG_LINES:])))
    return report
