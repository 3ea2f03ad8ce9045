"""The pages in a browser. Each module gets a secure cluster, and each test a user with a folder."""

import pytest
from browser import browser
from support import BINARIES, User

from lib.deployment import deployed


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, is_secure=True) as network:
        yield network
        assert '"level":"error"' not in network.log("gateway")


@pytest.fixture
def user(network, gateway):
    return User.new(network, gateway)


@pytest.fixture
def page(tmp_path):
    with browser(tmp_path / "downloads") as page:
        yield page
