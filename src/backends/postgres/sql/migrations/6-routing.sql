-- A listener wants the log rows of a prefix that have a key from "start" to "range_end", and contain "needle".
-- The empty prefix stands for all. Unlogged, because no listener outlives a crash or a promotion.
CREATE UNLOGGED TABLE @schema@.interest (
  listener bigint NOT NULL,
  channel text NOT NULL,
  prefix bytea NOT NULL,
  start bytea NOT NULL,
  range_end bytea NOT NULL,
  needle bytea NOT NULL
);
CREATE INDEX ON @schema@.interest (prefix);
CREATE INDEX ON @schema@.interest (listener);

-- Until this time, in Unix seconds, a client may depend on broadcasts. Those that are running now have yet to set it.
CREATE SEQUENCE @schema@.broadcast_until MINVALUE 0;
DO $$ BEGIN
  PERFORM setval($name$@schema@.broadcast_until$name$::regclass, date_part('epoch', clock_timestamp())::bigint + 60)
  WHERE EXISTS (SELECT FROM @schema@.server_start);
END $$;
