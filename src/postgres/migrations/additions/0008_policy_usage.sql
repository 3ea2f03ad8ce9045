-- What files have added to the usage in the row of their policy, since data version 15. Writers add to these numbers, so
-- they do not conflict. `charged` leaves out the files below other quotas; only its changes have a meaning.
CREATE TABLE policy_usage (
    prefix  text COLLATE "C" PRIMARY KEY,
    files   bigint  NOT NULL,
    bytes   numeric NOT NULL,
    charged numeric NOT NULL
) WITH (fillfactor = 50);

-- Fails a statement whose decision rests on outdated rows.
CREATE OR REPLACE FUNCTION expect_current(is_current boolean) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF is_current THEN
        RETURN true;
    END IF;
    RAISE serialization_failure USING MESSAGE = 'rows have changed since they were read';
END
$$;
