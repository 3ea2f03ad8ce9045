-- The newest deleted event that had keys of changed rows, since data version 18. A storage node that has got so far has
-- missed nothing, however long the cluster is idle.
CREATE TABLE forgotten_change (
    only_row    boolean PRIMARY KEY CHECK (only_row),
    place       bigint      NOT NULL,
    happened_at timestamptz NOT NULL
);
