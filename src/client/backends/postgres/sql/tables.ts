/** The tables, and the functions that all operations share. `docs/internals/postgres.md` explains the design. */
import { RAISED, type Schema } from "./schema.ts";

/** The longest result of `log_prefix`. */
export const MAX_PREFIX_BYTES = 200;

/** These tables turn over much faster than autovacuum's defaults expect. Truncation would lock out readers. */
const VACUUM = `autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000,
  autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false`;

export function tables({ id: s }: Schema): string {
  return `
CREATE TABLE ${s}.meta (
  version int NOT NULL,
  -- Clients that know at least this version can use the schema.
  oldest_client int NOT NULL,
  cluster_id bigint NOT NULL,
  -- The server's system identifier and timeline, and the OIDs of the database and this table, at the last recovery.
  history text,
  compacted bigint NOT NULL
);
-- In a publication FOR ALL TABLES, a table without a primary key would refuse updates.
ALTER TABLE ${s}.meta REPLICA IDENTITY FULL;

-- Unlogged, so that a crash or a promotion empties it. Every operation requires a row for the current server start.
-- "file" is this table's own file, so that a row from a dump does not count.
CREATE UNLOGGED TABLE ${s}.server_start (started timestamptz PRIMARY KEY, cluster_id bigint NOT NULL, file text);

CREATE TABLE ${s}.kv (
  key bytea PRIMARY KEY,
  create_revision bigint NOT NULL,
  mod_revision bigint NOT NULL,
  version bigint NOT NULL,
  lease bigint NOT NULL,
  value bytea NOT NULL
) WITH (fillfactor = 90, ${VACUUM});
CREATE INDEX ON ${s}.kv (lease, key) WHERE lease <> 0;

CREATE TABLE ${s}.lease (id bigint PRIMARY KEY, ttl_seconds bigint NOT NULL, expires timestamptz NOT NULL)
  WITH (${VACUUM});
CREATE INDEX ON ${s}.lease (expires);

-- One row per revision and key prefix, or per event of a small write, which numbers them in "part". The highest revision
-- is the store's, so the newest row is never deleted.
CREATE TABLE ${s}.log (
  revision bigint,
  written timestamptz NOT NULL DEFAULT now(),
  event_count int NOT NULL,
  part int DEFAULT 0,
  prefix bytea,
  events bytea NOT NULL,
  PRIMARY KEY (revision, prefix, part)
) WITH (${VACUUM});
-- Compressing a large batch with lz4 costs less than writing it out. The default method would cost more.
DO $$ BEGIN
  ALTER TABLE ${s}.log ALTER events SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
  ALTER TABLE ${s}.log ALTER events SET STORAGE EXTERNAL;
END $$;

INSERT INTO ${s}.meta VALUES (1, 1, 0, NULL, 0);
INSERT INTO ${s}.log (revision, event_count, prefix, events) VALUES (1, 0, '', '');
`;
}

/** Returns the statements of `head`, which set the variables `cluster_id` and `revision`. */
export function readHead(s: string): string {
  return `SELECT s.cluster_id, (SELECT l.revision FROM ${s}.log l ORDER BY l.revision DESC LIMIT 1) INTO cluster_id, revision
  FROM ${s}.server_start s WHERE s.started = pg_postmaster_start_time() AND s.file = pg_relation_filepath(s.tableoid);
  IF NOT FOUND OR revision < seen THEN
    RAISE 'the server has restarted or was replaced' USING ERRCODE = '${RAISED.needsRecovery}';
  END IF;`;
}

export function sharedFunctions({ id: s, writeLock }: Schema): string {
  return `
CREATE FUNCTION ${s}.encode_kv(key bytea, created bigint, modified bigint, version bigint, lease bigint, value bytea)
RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN int4send(length(key)) || int4send(length(value)) || int8send(created) || int8send(modified)
  || int8send(version) || int8send(lease) || key || value;

-- Groups the keys that are usually watched together: up to the first character after "//", or else 8 bytes.
CREATE FUNCTION ${s}.log_prefix(key bytea) RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN substring(key FOR least(${MAX_PREFIX_BYTES}, coalesce(nullif(position('//'::bytea IN key), 0) + 2, 8)));

CREATE FUNCTION ${s}.may_contain(prefix bytea, key bytea, range_end bytea) RETURNS bool LANGUAGE sql IMMUTABLE
RETURN prefix < range_end AND prefix >= substring(key FOR length(prefix));

-- Returns the cluster ID and the revision. "seen" is the highest revision that the client knows to be durable.
CREATE FUNCTION ${s}.head(seen bigint, OUT cluster_id bigint, OUT revision bigint) LANGUAGE plpgsql STABLE AS $$
BEGIN
  ${readHead(s)}
END $$;

-- Makes this transaction's commit wait for the disk and for synchronous standbys, whatever the session's setting.
CREATE FUNCTION ${s}.commit_durably() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('synchronous_commit') IN ('off', 'local', 'remote_write') THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;
  -- Only a warning tells the client that the wait for a standby was cancelled.
  IF current_setting('client_min_messages') = 'error' THEN
    PERFORM set_config('client_min_messages', 'warning', true);
  END IF;
END $$;

-- Begins every response. A revision is visible before it is durable, so a client may learn of a new one only after a
-- flush. The empty message gives this transaction something to flush, which covers all earlier commits.
CREATE FUNCTION ${s}.header(cluster_id bigint, revision bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF revision > seen THEN
    ignored := ${s}.commit_durably();
    ignored := pg_logical_emit_message(true, 'quorate', '');
  END IF;
  RETURN int8send(cluster_id) || int8send(revision);
END $$;

-- The advisory lock that a user's transaction holds in shared mode while it guards one holder's key.
CREATE FUNCTION ${s}.guard_lock(key bytea, created bigint) RETURNS bigint LANGUAGE sql IMMUTABLE
RETURN hashtextextended(encode(key, 'hex') COLLATE "C", ${writeLock} # created);

-- Call it with the write lock. A guard takes its lock, waits for the write lock to be free, and only then checks its key.
CREATE FUNCTION ${s}.is_guarded(key bytea, created bigint) RETURNS bool LANGUAGE sql VOLATILE
RETURN CASE WHEN pg_try_advisory_lock(${s}.guard_lock(key, created))
  THEN NOT pg_advisory_unlock(${s}.guard_lock(key, created)) ELSE true END;
`;
}
