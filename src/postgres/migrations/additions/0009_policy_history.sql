-- Like policy_usage, for the size of versions, since data version 17. `charged` is what counts for the policy's budget; only
-- its changes have a meaning.
CREATE TABLE policy_history (
    prefix  text COLLATE "C" PRIMARY KEY,
    bytes   numeric NOT NULL,
    charged numeric NOT NULL
) WITH (fillfactor = 50);
