-- Lets PostgreSQL refuse late writes. Load it once, and call fence() first in each transaction:
--
--   BEGIN;
--   SELECT fence('reports', 42);   -- the lock's name, and $LOCKFS_TOKEN
--   INSERT INTO reports ...;
--   COMMIT;
--
-- The row of the lock stays locked until the transaction ends. So whoever has a larger token waits
-- for a write that has begun, and nobody with a smaller one can write after it.

CREATE TABLE IF NOT EXISTS fence (lock text PRIMARY KEY, token bigint NOT NULL);

CREATE OR REPLACE FUNCTION fence(name text, number bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO fence VALUES (name, number)
        ON CONFLICT (lock) DO UPDATE SET token = excluded.token WHERE fence.token <= excluded.token;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the lock % was lost: token % is stale', name, number;
    END IF;
END $$;
