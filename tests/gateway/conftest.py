"""Real programs from the directory BIN. Each module gets its own network, and each test its own bucket or user."""

import os
import uuid

import pytest
from support import BINARIES, User, s3_client

from lib.deployment import deployed

# The clients must reach nothing but the gateways.
for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("AWS_")]:
    del os.environ[name]
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


@pytest.fixture(scope="module")
def network(request):
    is_secure = request.path.parent.name == "pages" or request.node.get_closest_marker("secure") is not None
    with deployed(BINARIES, is_secure=is_secure) as network:
        yield network
        assert '"level":"error"' not in network.log("gateway")


@pytest.fixture(scope="module")
def gateway(network):
    return network.add_gateway("--cors-origin=https://app.example")


@pytest.fixture(scope="module")
def s3(gateway):
    return s3_client(gateway)


@pytest.fixture
def bucket(s3):
    name = uuid.uuid4().hex
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def plain_network():
    """A secure cluster that does not encrypt."""
    with deployed(BINARIES, is_secure=True, encrypts=False) as network:
        yield network


@pytest.fixture
def user(network, gateway):
    return User.new(network, gateway)
