"""Prints a pgbench script that inserts the same rows as RegisterFile, with ids of the same length."""

from __future__ import annotations

CHUNKS = 8
REPLICAS = 3
# Number of different node ids.
NODES = 60


def chunk_id(number: int) -> str:
    return f"lpad(:r || '{number}', 64, '0')"


def node_id(number: int, replica: int) -> str:
    return f"'bench-' || lpad(((:n + {7 * number + 13 * replica}) % {NODES})::text, 4, '0')"


def main() -> None:
    ids = ",".join(chunk_id(number) for number in range(CHUNKS))
    indexes = ",".join(str(number) for number in range(CHUNKS))
    chunks = ",".join(
        f"({chunk_id(number)}, {chunk_id(number)}, 1048576, now(), lpad(:r::text, 33, 'f'), {number}, 0, NULL)"
        for number in range(CHUNKS)
    )
    replicas = ",".join(
        f"({chunk_id(number)}, {node_id(number, replica)}, {replica}, 'assigned')"
        for number in range(CHUNKS)
        for replica in range(REPLICAS)
    )
    print("\\set r random(1, 9000000000000000000)")
    print(f"\\set n random(0, {NODES - 1})")
    print("BEGIN;")
    print(
        "INSERT INTO files VALUES (lpad(:r::text, 33, 'f'), lpad(:r::text, 33, 'n'), 8388608, lpad(:r::text, 64, '0'),"
        f" NULL, now(), ARRAY[{ids}], ARRAY[{indexes}]);"
    )
    print(f"INSERT INTO chunks VALUES {chunks};")
    print(f"INSERT INTO chunk_replicas VALUES {replicas};")
    print("COMMIT;")


if __name__ == "__main__":
    main()
