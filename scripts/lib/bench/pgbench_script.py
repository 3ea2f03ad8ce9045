"""Tables and a script for pgbench, which inserts the same rows as RegisterFile, with ids of the same length."""

CHUNKS = 8
REPLICAS = 3
# Number of different node ids.
NODES = 60
TABLES = """
CREATE TABLE files (file_id text COLLATE "C" PRIMARY KEY, name text NOT NULL, size_bytes bigint NOT NULL,
    hash text NOT NULL, owner_node_id text, created_at timestamptz NOT NULL, chunk_ids text[] NOT NULL,
    chunk_indexes bigint[] NOT NULL);
CREATE TABLE chunks (chunk_id text COLLATE "C" PRIMARY KEY, hash text NOT NULL, size_bytes bigint NOT NULL,
    created_at timestamptz NOT NULL, home_file_id text, chunk_index bigint NOT NULL, sharers bigint NOT NULL,
    unreferenced_since timestamptz);
CREATE TABLE chunk_replicas (chunk_id text COLLATE "C" NOT NULL, node_id text COLLATE "C" NOT NULL,
    position bigint NOT NULL, state text NOT NULL, PRIMARY KEY (chunk_id, node_id));
"""


def chunk_id(number: int) -> str:
    return f"lpad(:r || '{number}', 64, '0')"


def node_id(number: int, replica: int) -> str:
    return f"'bench-' || lpad(((:n + {7 * number + 13 * replica}) % {NODES})::text, 4, '0')"


def transaction() -> str:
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
    return f"""
\\set r random(1, 9000000000000000000)
\\set n random(0, {NODES - 1})
BEGIN;
INSERT INTO files VALUES (lpad(:r::text, 33, 'f'), lpad(:r::text, 33, 'n'), 8388608, lpad(:r::text, 64, '0'),
    NULL, now(), ARRAY[{ids}], ARRAY[{indexes}]);
INSERT INTO chunks VALUES {chunks};
INSERT INTO chunk_replicas VALUES {replicas};
COMMIT;
"""
