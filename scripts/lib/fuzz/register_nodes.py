"""Registers four storage nodes at the coordinator with the URL in the first argument, so that files can be placed."""

from __future__ import annotations

import json
import sys
import urllib.request


def main() -> None:
    for number in range(1, 5):
        node = {
            "node_id": f"fuzz-{number}",
            "addresses": [f"fuzz-{number}.example:9000"],
            "storage_capacity": 2**62,
            "capabilities": {"zone": f"zone-{number}"},
        }
        request = urllib.request.Request(
            f"{sys.argv[1]}/api/v1/nodes/register", json.dumps(node).encode(), {"Content-Type": "application/json"}
        )
        urllib.request.urlopen(request, timeout=30).read()


if __name__ == "__main__":
    main()
