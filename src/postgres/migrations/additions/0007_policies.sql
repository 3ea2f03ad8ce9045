-- Policies for the files whose ids start with a prefix, with their usage, since data version 10.
CREATE TABLE policies (
    prefix text COLLATE "C" PRIMARY KEY,
    policy bytea NOT NULL
);
