"""Prints the schemas of the responses that the status page reads, as plain JSON Schema."""

import json
import re
import sys
from pathlib import Path

DESCRIPTION = Path("src/api/generated/openapi.json")
RESPONSES = [
    "CallerRecord",
    "ChangePolicyResponse",
    "ClusterStatus",
    "DeletionRecord",
    "FileHealth",
    "GetFileInfoResponse",
    "NetworkStatsResponse",
    "NodeRecord",
    "RepairRecord",
    "TokenRecord",
    "UserRecord",
    "WhyAnswer",
]


def main() -> None:
    text = DESCRIPTION.read_text(encoding="utf-8").replace("#/components/schemas/", "#/$defs/")
    schemas = json.loads(text)["components"]["schemas"]
    needed = {}
    pending = list(RESPONSES)
    while pending:
        name = pending.pop()
        if name not in needed:
            needed[name] = schemas[name]
            pending += re.findall(r"#/\$defs/(\w+)", json.dumps(schemas[name]))
    json.dump({"title": "Api", "type": "object", "$defs": needed}, sys.stdout)


if __name__ == "__main__":
    main()
