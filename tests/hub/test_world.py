"""The story means little unless the clock really reaches systemd and the ACME server."""

from datetime import datetime, timedelta, timezone

import pytest
from cryptography import x509
from support import wait_for


@pytest.fixture
def age():
    return timedelta(days=1000)


def test_systemd_and_acme_server_follow_the_clock(world):
    root = x509.load_pem_x509_certificate(world.acme.root.encode())
    assert abs(root.not_valid_before_utc - world.clock.now()) < timedelta(hours=1)

    home = world.add_home("home")
    home.boot()
    now = datetime.fromtimestamp(int(home.run("date +%s")), timezone.utc)
    assert abs(now - world.clock.now()) < timedelta(hours=1)

    home.run("sudo loginctl enable-linger admin; systemd-run --user --on-calendar=@$(date +%s -d tomorrow) touch fired")
    assert not (home.home / "fired").exists()
    world.clock.advance(timedelta(days=2))
    wait_for((home.home / "fired").exists)
