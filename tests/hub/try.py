"""Runs the commands of `tests/hub/run --try`."""

import os


def try_commands(world):
    server = world.rent_server("server")
    name = world.internet.register_name("hub", [server.machine.ip])
    server.insert_empty_disk()
    server.boot()
    server.install("coordinator", "store")
    server.run(f"exec 2>&1; NAME={name} ACME='{world.acme_options}'\n{os.environ['HUB_COMMANDS']}")
