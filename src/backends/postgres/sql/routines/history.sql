-- Reads and compacts the log, and starts a new history after a failover or a restore.

-- Returns a header with the compacted revision, then the events after "since" that may be in one of the ranges (or all
-- events if there are no ranges), then the last revision that this covers. It stops at the first revision after 2 MiB.
CREATE OR REPLACE FUNCTION @schema@.changes(since bigint, keys bytea[], ends bytea[], seen bigint) RETURNS SETOF bytea
LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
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
    lowest_prefix := @schema@.log_prefix(lowest);
  END IF;
  RETURN NEXT @schema@.header(head.cluster_id, head.revision, seen) || int8send((SELECT compacted FROM @schema@.meta));
  FOR entry IN SELECT revision, events FROM @schema@.log WHERE revision > since
    AND prefix >= lowest_prefix AND prefix < coalesce(highest, decode(repeat('ff', 201), 'hex'))
    AND (cardinality(keys) = 0 OR @schema@.may_contain(prefix, lowest, highest)
      AND EXISTS (SELECT FROM unnest(keys, ends) w(key, range_end) WHERE @schema@.may_contain(prefix, w.key, w.range_end)))
    ORDER BY revision
  LOOP
    IF bytes > (2 << 20) AND entry.revision > previous THEN
      covered := previous;
      EXIT;
    END IF;
    previous := entry.revision;
    bytes := bytes + length(entry.events);
    RETURN NEXT entry.events;
  END LOOP;
  RETURN NEXT int8send(covered);
END $$;

CREATE OR REPLACE FUNCTION @schema@.compact(target bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
  earlier bigint;
BEGIN
  SELECT compacted INTO earlier FROM @schema@.meta FOR UPDATE;
  IF target <= earlier THEN RAISE 'compacted' USING ERRCODE = 'QR006'; END IF;
  IF target > head.revision THEN RAISE 'future revision' USING ERRCODE = 'QR007'; END IF;
  UPDATE @schema@.meta SET compacted = target WHERE compacted < target;
  DELETE FROM @schema@.log WHERE revision >= earlier AND revision < target;
  RETURN @schema@.header(head.cluster_id, head.revision, seen);
END $$;

-- Deletes some rows of earlier histories, or else some that are older than "keep_ms". Returns whether more are due.
-- A call deletes up to 5,000 rows or about 32 MiB, and keeps the last 1,000 revisions.
CREATE OR REPLACE FUNCTION @schema@.compact_by_age(keep_ms bigint, seen bigint) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
  earlier bigint := (SELECT compacted FROM @schema@.meta);
  cutoff timestamptz := now() - keep_ms * interval '1ms';
  target bigint;
  has_more bool;
BEGIN
  IF EXISTS (SELECT FROM @schema@.log WHERE revision = 0) THEN
    -- The row lock keeps another history from starting before the mark is deleted.
    SELECT compacted INTO earlier FROM @schema@.meta FOR UPDATE SKIP LOCKED;
    has_more := FOUND;
    IF has_more THEN
      DELETE FROM @schema@.log WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM (SELECT ctid, revision, written,
      sum(pg_column_size(events)) OVER (ORDER BY revision ROWS UNBOUNDED PRECEDING) - pg_column_size(events)
        < (32 << 20) AS fits
      FROM @schema@.log WHERE revision > 0 AND revision < earlier ORDER BY revision LIMIT 5000) oldest WHERE fits));
      IF NOT FOUND THEN DELETE FROM @schema@.log WHERE revision = 0; END IF;
    END IF;
  ELSIF (SELECT written < cutoff FROM @schema@.log WHERE revision > earlier ORDER BY revision LIMIT 1)
    AND pg_try_advisory_xact_lock(@compaction_lock@)
  THEN
    SELECT max(revision) FILTER (WHERE fits), count(*) = 5000 OR NOT bool_and(fits) INTO target, has_more
    FROM (SELECT ctid, revision, written,
      sum(pg_column_size(events)) OVER (ORDER BY revision ROWS UNBOUNDED PRECEDING) - pg_column_size(events)
        < (32 << 20) AS fits
      FROM @schema@.log WHERE revision > earlier AND revision <= head.revision - 1000 ORDER BY revision LIMIT 5000) oldest
    WHERE written < cutoff;
    UPDATE @schema@.meta SET compacted = target WHERE compacted < target;
    DELETE FROM @schema@.log WHERE revision >= earlier AND revision < target;
  END IF;
  RETURN int8send(head.cluster_id) || int8send(0) || int8send((has_more IS TRUE)::int);
END $$;

-- Identifies the server's data and timeline, and this copy of the tables. A hosting service may withhold the former.
CREATE OR REPLACE FUNCTION @schema@.server_history() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  tables text := (SELECT d.oid || '/' || m.tableoid FROM pg_database d, @schema@.meta m WHERE datname = current_database());
BEGIN
  RETURN (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)
    || '/' || tables;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported OR object_not_in_prerequisite_state THEN
  RETURN 'unknown/' || tables;
END $$;

-- Call it with the write lock. It leaves the earlier history's log to "compact_by_age", which needs no write lock.
-- The log has a row of revision 0 while such rows remain.
CREATE OR REPLACE FUNCTION @schema@.start_history(first bigint, new_cluster_id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE @schema@.meta SET cluster_id = new_cluster_id, compacted = first WHERE true;
  UPDATE @schema@.server_start SET cluster_id = new_cluster_id WHERE true;
  INSERT INTO @schema@.log (revision, event_count, prefix, events) VALUES (first, 0, '', '');
  INSERT INTO @schema@.log (revision, event_count, prefix, events) VALUES (0, 0, '', '') ON CONFLICT DO NOTHING;
END $$;

-- Runs before the first operation after a server start. It extends the leases, which nobody could renew meanwhile. If
-- the server may have lost writes, it also starts a new history with higher revisions, so that no fencing token repeats.
CREATE OR REPLACE PROCEDURE @schema@.recover(seen bigint, new_cluster_id bigint) LANGUAGE plpgsql AS $$
DECLARE
  last bigint;
  known record;
  current text;
  clock bigint;
  first bigint;
BEGIN
  @use_read_committed@;
  PERFORM pg_advisory_xact_lock(@write_lock@), @schema@.commit_durably();
  SELECT max(revision) INTO last FROM @schema@.log;
  IF last >= seen AND EXISTS (SELECT FROM @schema@.server_start
    WHERE started = pg_postmaster_start_time() AND file = pg_relation_filepath(tableoid)) THEN RETURN; END IF;
  -- A restore adds the primary keys after it has loaded all rows.
  IF (SELECT count(*) FROM @schema@.meta JOIN pg_class own ON own.oid = meta.tableoid
      JOIN pg_class c ON c.relnamespace = own.relnamespace AND c.relname IN ('kv', 'lease', 'log', 'server_start')
      JOIN pg_index i ON i.indrelid = c.oid AND i.indisprimary) < 4 THEN
    RAISE 'the tables are incomplete' USING ERRCODE = 'undefined_table';
  END IF;
  SELECT * INTO known FROM @schema@.meta;
  current := @schema@.server_history();
  -- Without a timeline, a crash cannot be told from a promotion.
  IF known.history <> current OR last < seen
    OR known.history LIKE 'unknown%' AND NOT EXISTS (SELECT FROM @schema@.server_start)
  THEN
    -- The clock keeps apart two servers that were restored from the same copy.
    last := greatest(last, seen);
    -- It is the clock of "quorate restore" (server/member/safe-revision.ts), which runs faster than any store's revision.
    clock := extract(epoch FROM clock_timestamp() - timestamptz '2024-01-01 00:00Z') * 100000;
    IF clock > last THEN
      -- A second covers the lost revisions of a history that has just started, if the standby's clock is a little behind.
      first := greatest(clock, last + 100000);
      -- A later history starts at the clock, so this one must not be ahead of it.
      PERFORM pg_sleep((first - clock)::float8 / 100000);
    ELSE
      -- The clock is wrong, or the revision was raised by hand. The age of the copy then takes the place of the clock.
      -- A billion is far more than the revisions that an asynchronous standby can miss.
      SELECT last + 1000000000 + greatest(0, extract(epoch FROM clock_timestamp() - written) * 100000)
      INTO first FROM @schema@.log ORDER BY revision DESC LIMIT 1;
    END IF;
    PERFORM @schema@.start_history(first, new_cluster_id);
    UPDATE @schema@.meta SET history = current WHERE true;
  ELSIF known.history IS NULL THEN
    UPDATE @schema@.meta SET cluster_id = new_cluster_id, history = current WHERE true;
  END IF;
  UPDATE @schema@.lease SET expires = clock_timestamp() + least(ttl_seconds, 600) * interval '1s'
  WHERE expires < clock_timestamp() + least(ttl_seconds, 600) * interval '1s';
  DELETE FROM @schema@.server_start WHERE true;
  INSERT INTO @schema@.server_start SELECT pg_postmaster_start_time(), cluster_id FROM @schema@.meta;
  UPDATE @schema@.server_start SET file = pg_relation_filepath(tableoid) WHERE true;
  -- An unlogged table alone gives the commit nothing to wait for.
  PERFORM @schema@.header(0, 1, 0);
END $$;
