/** The functions that read and compact the log, and that start a new history after a failover or a restore. */
import { PINNED_PLANS, RAISED, type Schema, USE_READ_COMMITTED } from "./schema.ts";
import { MAX_PREFIX_BYTES } from "./tables.ts";

/** `changes` stops at the first revision after this many bytes. */
export const MAX_CHANGES_BYTES: number = 2 << 20;
/** Automatic compaction keeps at least this many revisions, and deletes at most this many rows at a time. */
export const MIN_REVISIONS_KEPT = 1_000;
export const MAX_ROWS_COMPACTED = 5_000;
/** Far more than the revisions that an asynchronous standby can miss. */
const REVISION_BUMP = 1_000_000_000;
const REVISIONS_PER_SECOND = 100_000;
/**
 * The clock of `quorate restore` (`server/member/safe-revision.ts`), which runs faster than any store's revision. A history that
 * started ahead of it would have higher tokens than a later restore of an older backup.
 */
const CLOCK_REVISION = `extract(epoch FROM clock_timestamp() - timestamptz '2024-01-01 00:00Z') * ${REVISIONS_PER_SECOND}`;
/** Covers the lost revisions of a history that has just started, if the standby's clock is a little behind. */
const MIN_CLOCK_LEAD = REVISIONS_PER_SECOND;
/** After a restart, a lease lasts for its TTL again, but for at most this long unless more remained. */
const MAX_GRACE_SECONDS = 600;

export function historyFunctions({ id: s, writeLock }: Schema): string {
  return `
-- Returns a header with the compacted revision, then the events after "since" that may be in one of the ranges (or all
-- events if there are no ranges), then the last revision that this covers.
CREATE FUNCTION ${s}.changes(since bigint, keys bytea[], ends bytea[], seen bigint) RETURNS SETOF bytea
LANGUAGE plpgsql STABLE ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  entry record;
  covered bigint := head.revision;
  previous bigint := 0;
  bytes bigint := 0;
  lowest bytea;
  highest bytea;
  lowest_prefix bytea := '';
  shared int;
BEGIN
  -- One range around all others rejects most rows, at a fraction of the cost of testing each.
  FOR i IN 1 .. cardinality(keys) LOOP
    lowest := least(lowest, keys[i]);
    highest := greatest(highest, ends[i]);
  END LOOP;
  -- Prefixes sort like their keys if those are equal up to "//". The index can then reject rows on both sides.
  shared := position('//'::bytea IN lowest) + 1;
  IF shared > 1 AND substring(lowest FOR shared) = substring(highest FOR shared) THEN
    lowest_prefix := ${s}.log_prefix(lowest);
  END IF;
  RETURN NEXT ${s}.header(head.cluster_id, head.revision, seen) || int8send((SELECT compacted FROM ${s}.meta));
  FOR entry IN SELECT revision, events FROM ${s}.log WHERE revision > since
    AND prefix >= lowest_prefix AND prefix < coalesce(highest, decode(repeat('ff', ${MAX_PREFIX_BYTES + 1}), 'hex'))
    AND (cardinality(keys) = 0 OR ${s}.may_contain(prefix, lowest, highest)
      AND EXISTS (SELECT FROM unnest(keys, ends) w(key, range_end) WHERE ${s}.may_contain(prefix, w.key, w.range_end)))
    ORDER BY revision
  LOOP
    IF bytes > ${MAX_CHANGES_BYTES} AND entry.revision > previous THEN
      covered := previous;
      EXIT;
    END IF;
    previous := entry.revision;
    bytes := bytes + length(entry.events);
    RETURN NEXT entry.events;
  END LOOP;
  RETURN NEXT int8send(covered);
END $$;

CREATE FUNCTION ${s}.compact(target bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  earlier bigint;
BEGIN
  SELECT compacted INTO earlier FROM ${s}.meta FOR UPDATE;
  IF target <= earlier THEN RAISE 'compacted' USING ERRCODE = '${RAISED.compacted}'; END IF;
  IF target > head.revision THEN RAISE 'future revision' USING ERRCODE = '${RAISED.futureRevision}'; END IF;
  UPDATE ${s}.meta SET compacted = target WHERE compacted < target;
  DELETE FROM ${s}.log WHERE revision >= earlier AND revision < target;
  RETURN ${s}.header(head.cluster_id, head.revision, seen);
END $$;

-- Compacts some of the revisions that are older than "keep_ms". Returns whether more are due.
CREATE FUNCTION ${s}.compact_by_age(keep_ms bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  earlier bigint := (SELECT compacted FROM ${s}.meta);
  cutoff timestamptz := now() - keep_ms * interval '1ms';
  target bigint;
  due bigint := 0;
BEGIN
  IF (SELECT written < cutoff FROM ${s}.log WHERE revision > earlier ORDER BY revision LIMIT 1)
    AND pg_try_advisory_xact_lock(${writeLock + 1n})
  THEN
    SELECT max(revision), count(*) INTO target, due
    FROM (SELECT revision, written FROM ${s}.log WHERE revision > earlier
      AND revision <= head.revision - ${MIN_REVISIONS_KEPT} ORDER BY revision LIMIT ${MAX_ROWS_COMPACTED}) oldest
    WHERE written < cutoff;
    UPDATE ${s}.meta SET compacted = target WHERE compacted < target;
    DELETE FROM ${s}.log WHERE revision >= earlier AND revision < target;
  END IF;
  RETURN int8send(head.cluster_id) || int8send(0) || int8send((due = ${MAX_ROWS_COMPACTED})::int);
END $$;

-- Identifies the server's data and timeline, and this copy of the tables. A hosting service may withhold the former.
CREATE FUNCTION ${s}.server_history() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  tables text := (SELECT d.oid || '/' || m.tableoid FROM pg_database d, ${s}.meta m WHERE datname = current_database());
BEGIN
  RETURN (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)
    || '/' || tables;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported OR object_not_in_prerequisite_state THEN
  RETURN 'unknown/' || tables;
END $$;

-- Call it with the write lock. Clients treat the new cluster ID as a replacement of the store.
CREATE FUNCTION ${s}.start_history(first bigint, new_cluster_id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE ${s}.meta SET cluster_id = new_cluster_id, compacted = first WHERE true;
  UPDATE ${s}.server_start SET cluster_id = new_cluster_id WHERE true;
  DELETE FROM ${s}.log WHERE revision < first;
  INSERT INTO ${s}.log (revision, event_count, prefix, events) VALUES (first, 0, '', '');
END $$;

-- Runs before the first operation after a server start. It extends the leases, which nobody could renew meanwhile. If
-- the server may have lost writes, it also starts a new history with higher revisions, so that no fencing token repeats.
CREATE PROCEDURE ${s}.recover(seen bigint, new_cluster_id bigint) LANGUAGE plpgsql AS $$
DECLARE
  last bigint;
  known record;
  current text;
  clock bigint;
  first bigint;
BEGIN
  ${USE_READ_COMMITTED}
  PERFORM pg_advisory_xact_lock(${writeLock}), ${s}.commit_durably();
  SELECT max(revision) INTO last FROM ${s}.log;
  IF last >= seen AND EXISTS (SELECT FROM ${s}.server_start
    WHERE started = pg_postmaster_start_time() AND file = pg_relation_filepath(tableoid)) THEN RETURN; END IF;
  -- A restore adds the primary keys after it has loaded all rows.
  IF (SELECT count(*) FROM ${s}.meta JOIN pg_class own ON own.oid = meta.tableoid
      JOIN pg_class c ON c.relnamespace = own.relnamespace AND c.relname IN ('kv', 'lease', 'log', 'server_start')
      JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary) < 4 THEN
    RAISE 'the tables are incomplete' USING ERRCODE = 'undefined_table';
  END IF;
  SELECT * INTO known FROM ${s}.meta;
  current := ${s}.server_history();
  -- Without a timeline, a crash cannot be told from a promotion.
  IF known.history <> current OR last < seen
    OR known.history LIKE 'unknown%' AND NOT EXISTS (SELECT FROM ${s}.server_start)
  THEN
    -- The clock keeps apart two servers that were restored from the same copy.
    last := greatest(last, seen);
    clock := ${CLOCK_REVISION};
    IF clock > last THEN
      first := greatest(clock, last + ${MIN_CLOCK_LEAD});
      -- A later history starts at the clock, so this one must not be ahead of it.
      PERFORM pg_sleep((first - clock)::float8 / ${REVISIONS_PER_SECOND});
    ELSE
      -- The clock is wrong, or the revision was raised by hand. The age of the copy then takes the place of the clock.
      SELECT last + ${REVISION_BUMP} + greatest(0, extract(epoch FROM clock_timestamp() - written) * ${REVISIONS_PER_SECOND})
      INTO first FROM ${s}.log ORDER BY revision DESC LIMIT 1;
    END IF;
    PERFORM ${s}.start_history(first, new_cluster_id);
    UPDATE ${s}.meta SET history = current WHERE true;
  ELSIF known.history IS NULL THEN
    UPDATE ${s}.meta SET cluster_id = new_cluster_id, history = current WHERE true;
  END IF;
  UPDATE ${s}.lease SET expires = clock_timestamp() + least(ttl_seconds, ${MAX_GRACE_SECONDS}) * interval '1s'
  WHERE expires < clock_timestamp() + least(ttl_seconds, ${MAX_GRACE_SECONDS}) * interval '1s';
  DELETE FROM ${s}.server_start WHERE true;
  INSERT INTO ${s}.server_start SELECT pg_postmaster_start_time(), cluster_id FROM ${s}.meta;
  UPDATE ${s}.server_start SET file = pg_relation_filepath(tableoid) WHERE true;
  -- An unlogged table alone gives the commit nothing to wait for.
  PERFORM ${s}.header(0, 1, 0);
END $$;
`;
}
