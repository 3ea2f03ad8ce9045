"""Changes the valid requests of scripts/fuzz-api to follow rules that the API schema cannot express."""

from __future__ import annotations

import itertools
import uuid
from typing import Any

import schemathesis
from schemathesis.openapi.checks import EnsureResourceAvailability

# Makes names unique: the coordinator may have data of an earlier run.
RUN = uuid.uuid4().hex[:8]
NUMBERS = itertools.count()


def new_name() -> str:
    return f"fuzz-{RUN}-{next(NUMBERS)}"


@schemathesis.hook  # type: ignore[untyped-decorator]
def before_call(context: Any, case: Any, kwargs: dict[str, Any]) -> None:
    if case.meta is None or not case.meta.generation.mode.is_positive:
        return
    # Generated idempotency keys repeat, and a key that is reused for another request is rejected.
    if "Idempotency-Key" in (case.headers or {}):
        case.headers["Idempotency-Key"] = new_name()
    # Its coverage phase finds no value in quotes, and then takes an invalid one for a valid request.
    if not (case.headers or {}).get("If-Match", '"').startswith('"'):
        case.headers["If-Match"] = '"abc"'
    follow_rules_of_query(case)
    if not isinstance(case.body, dict):
        return
    case.body = with_plain_integers(case.body)
    if case.operation.path.endswith("/files/register"):
        make_chunks_unique(case.body)
    if case.operation.path.endswith("/policies"):
        # A change needs a setting, and the limits of these are not in the schema.
        case.body.setdefault("prefix", "")
        case.body["copies"] = (case.body.get("copies") or 0) % 4
        # More data shards also need at least two copies.
        case.body["data_shards"] = (case.body.get("data_shards") or 0) % 2
        case.body["encryption"] = "optional" if case.body.get("encryption") else ""
        case.body["public"] = "off" if case.body.get("public") else ""
        for lifetime in ["keep_deleted", "expire_after"]:
            case.body[lifetime] = "30d" if case.body.get(lifetime) else ""
    if case.operation.path.endswith("/deleted-files/purge"):
        # Only a previous page has a valid token.
        case.body.pop("page_token", None)
        if case.body.get("recursive"):
            case.body["file_id"] = "docs/"
    if case.operation.path.endswith("/files"):
        for file in case.body["files"]:
            make_chunks_unique(file)


@schemathesis.hook  # type: ignore[untyped-decorator]
def filter_failure(context: Any, failure: Any, case: Any, response: Any) -> bool:
    # A new link is rightly not found there, unless it is one for dropping files.
    return not (isinstance(failure, EnsureResourceAvailability) and case.operation.path.endswith("/drops"))


def follow_rules_of_query(case: Any) -> None:
    query = case.query or {}
    if "with_folder" in query:
        # The folder must contain the file.
        query["with_folder"] = "docs/"
        case.path_parameters["id"] = "docs%2Fnotes.txt"
    if case.operation.path.endswith("/fsck") and str(query.get("versions")).lower() == "true":
        query.pop("page_token", None)


def make_chunks_unique(file: dict[str, Any]) -> None:
    """Gives each chunk of a file its own id and index. Equal indexes, or ids with other hashes, are rejected."""
    for index, chunk in enumerate(file["chunks"] or []):
        chunk["chunk_id"] = new_name()
        chunk["index"] = index


def with_plain_integers(value: Any) -> Any:
    """Writes 5.0 as 5. For a schema both are integers, but the API takes only the second."""
    if isinstance(value, dict):
        return {key: with_plain_integers(item) for key, item in value.items()}
    if isinstance(value, list):
        return [with_plain_integers(item) for item in value]
    if isinstance(value, float) and value.is_integer() and abs(value) < 2**63:
        return int(value)
    return value
