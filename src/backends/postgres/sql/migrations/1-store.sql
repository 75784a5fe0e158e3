-- The store and the inbox. Their tables turn over much faster than autovacuum's defaults expect, and truncation would lock
-- out readers.

CREATE TABLE @schema@.meta (
  version int NOT NULL,
  -- Clients that know at least this version can use the schema.
  oldest_client int NOT NULL,
  cluster_id bigint NOT NULL,
  -- The server's system identifier and timeline, and the OIDs of the database and this table, at the last recovery.
  history text,
  compacted bigint NOT NULL
);
-- In a publication FOR ALL TABLES, a table without a primary key would refuse updates.
ALTER TABLE @schema@.meta REPLICA IDENTITY FULL;

-- Unlogged, so that a crash or a promotion empties it. Every operation requires a row for the current server start.
-- "file" is this table's own file, so that a row from a dump does not count.
CREATE UNLOGGED TABLE @schema@.server_start (started timestamptz PRIMARY KEY, cluster_id bigint NOT NULL, file text);

CREATE TABLE @schema@.kv (
  key bytea PRIMARY KEY,
  create_revision bigint NOT NULL,
  mod_revision bigint NOT NULL,
  version bigint NOT NULL,
  lease bigint NOT NULL,
  value bytea NOT NULL
) WITH (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false);
CREATE INDEX ON @schema@.kv (lease, key) WHERE lease <> 0;

CREATE TABLE @schema@.lease (id bigint PRIMARY KEY, ttl_seconds bigint NOT NULL, expires timestamptz NOT NULL)
  WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false);
CREATE INDEX ON @schema@.lease (expires);

-- One row per revision and key prefix, or per event of a fast write, which numbers them in "part". The highest revision
-- is the store's, so the newest row is never deleted.
CREATE TABLE @schema@.log (
  revision bigint,
  written timestamptz NOT NULL DEFAULT now(),
  event_count int NOT NULL,
  part int DEFAULT 0,
  prefix bytea,
  events bytea NOT NULL,
  PRIMARY KEY (revision, prefix, part)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false);
-- Compressing a large batch with lz4 costs less than writing it out. The default method would cost more.
DO $$ BEGIN
  ALTER TABLE @schema@.log ALTER events SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  ALTER TABLE @schema@.log ALTER events SET STORAGE EXTERNAL;
END $$;

INSERT INTO @schema@.meta VALUES (1, 1, 0, NULL, 0);
INSERT INTO @schema@.log (revision, event_count, prefix, events) VALUES (1, 0, '', '');

-- A row has either the finished "writes" from a client, or the "input" and "options" from the function submit.
CREATE TABLE @schema@.inbox (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  version int NOT NULL DEFAULT 1,
  created timestamptz NOT NULL DEFAULT clock_timestamp(),
  kind text NOT NULL DEFAULT 'task',
  name text NOT NULL,
  -- The task ID or the deduplication ID.
  item_id text,
  message_id text,
  input jsonb,
  options jsonb,
  writes bytea,
  -- The task type whose definition a client needs to move this row, or '' if any client can.
  route text COLLATE "C" NOT NULL GENERATED ALWAYS AS (CASE WHEN writes IS NULL THEN name ELSE '' END) STORED,
  -- Why the last attempt to move this row failed.
  problem text,
  retry_at timestamptz NOT NULL DEFAULT '-infinity'
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000, vacuum_truncate = false);
CREATE INDEX ON @schema@.inbox (version, route, retry_at, id);
CREATE INDEX ON @schema@.inbox (item_id) WHERE item_id IS NOT NULL;
