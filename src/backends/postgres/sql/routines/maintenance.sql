-- The one statement with which an idle client looks for work, the defence against clients that have stopped, and what the
-- status commands show.

-- The revision may not be durable, so it is only a hint, and the header has none.
CREATE OR REPLACE FUNCTION @schema@.poll_body(seen bigint) RETURNS bytea LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
  remaining interval := (SELECT min(expires) FROM @schema@.lease) - clock_timestamp();
BEGIN
  RETURN int8send(head.cluster_id) || int8send(0) || int8send(head.revision) || int8send(@schema@.notifies()::int)
    || int8send(greatest(0, least(60000, ceil(1000 * extract(epoch FROM remaining))))::bigint);
END $$;

-- Waits for up to "wait_ms" until the inbox has other routes than the known ones. Each step is a transaction of its own,
-- so it sleeps without a lock, and keeps no snapshot for longer than a step.
--
-- The input of "response" says what the client knows. With null, it depends on broadcasts, and the call turns routing off
-- for all writers for a minute. Otherwise a byte is appended if it may route: 1 while routing is suspended, or else 2.
-- With an input that is not empty, that byte is 0 if it may not route, and the schema's version follows.
CREATE OR REPLACE PROCEDURE @schema@.poll(known bytea, wait_ms int, step_ms int, seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  last_step timestamptz := clock_timestamp() - step_ms * interval '1ms'
    + least(wait_ms * interval '1ms', nullif(greatest(current_setting('statement_timeout')::interval, '0'), '0') / 2,
      nullif(greatest(current_setting('log_min_duration_statement')::interval, '0'), '0') / 2);
  routes bytea;
  wants_version bool := response <> '';
  may_route bool := response IS NOT NULL AND has_table_privilege($name$@schema@.interest$name$::regclass, 'SELECT')
    AND has_table_privilege($name$@schema@.interest$name$::regclass, 'INSERT')
    AND has_table_privilege($name$@schema@.interest$name$::regclass, 'DELETE')
    AND has_function_privilege($name$@schema@.write_routed$name$::regproc, 'EXECUTE')
    AND has_sequence_privilege($name$@schema@.broadcast_until$name$::regclass, 'SELECT');
BEGIN
  IF NOT may_route AND has_sequence_privilege($name$@schema@.broadcast_until$name$::regclass, 'UPDATE')
    AND has_sequence_privilege($name$@schema@.broadcast_until$name$::regclass, 'SELECT')
    AND current_setting('transaction_read_only') = 'off'
  THEN
    PERFORM setval($name$@schema@.broadcast_until$name$::regclass, date_part('epoch', clock_timestamp())::bigint + 60)
    WHERE coalesce(pg_sequence_last_value($name$@schema@.broadcast_until$name$::regclass), 0)
      < date_part('epoch', clock_timestamp())::bigint + 50;
  END IF;
  LOOP
    @use_read_committed@;
    routes := @schema@.inbox_routes_body();
    EXIT WHEN routes <> known OR clock_timestamp() >= last_step;
    COMMIT;
    PERFORM pg_sleep(step_ms / 1000.0);
  END LOOP;
  response := @schema@.poll_body(seen) || int4send(length(routes)) || routes;
  IF may_route THEN
    response := response || CASE
      WHEN pg_sequence_last_value($name$@schema@.broadcast_until$name$::regclass) > date_part('epoch', clock_timestamp())::bigint
      THEN decode('01', 'hex') ELSE decode('02', 'hex') END;
  ELSIF wants_version THEN
    response := response || decode('00', 'hex');
  END IF;
  IF wants_version THEN response := response || int4send(@version@); END IF;
END $$;

-- Terminates the server processes that are blocked on a client of this store, which has stopped reading, and returns
-- their IDs. It matches only statements that never run in the application's transactions.
CREATE OR REPLACE FUNCTION @schema@.end_stalled_clients(stalled_ms bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  response bytea := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
  stalled int;
BEGIN
  FOR stalled IN SELECT pid FROM pg_stat_activity
    WHERE datname = current_database() AND wait_event = 'ClientWrite'
      AND state_change < clock_timestamp() - stalled_ms * interval '1ms'
      AND (query = 'LISTEN @channel@' OR replace(query, $id$@schema@.$id$, '@')
        ~ '^(SELECT|CALL) @(read|changes|write|write_within|write_routed|write_flat|write_shared|set_interests|lease_state|read_inbox|read_inbox_tasks)[(]')
  LOOP
    BEGIN
      IF pg_terminate_backend(stalled) THEN response := response || int4send(stalled); END IF;
    EXCEPTION WHEN insufficient_privilege THEN
      CONTINUE;
    END;
  END LOOP;
  RETURN response;
EXCEPTION WHEN insufficient_privilege THEN
  RETURN response;
END $$;

-- Returns the "mark" for the next call. If something has held back vacuum since "mark", its name and the remedy follow.
-- An open transaction's ID is also the xmin of every later snapshot, in any database, so it wins a tie.
-- Only a role with pg_read_all_stats sees the age of other roles' sessions.
CREATE OR REPLACE FUNCTION @schema@.oldest_snapshot(mark xid8, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
  RETURN int8send((@schema@.head(seen)).cluster_id) || int8send(0) || xid8send(pg_snapshot_xmax(pg_current_snapshot()))
    || coalesce((SELECT convert_to(holder, 'UTF8') FROM (
      SELECT held.horizon, held.rank, xact_start AS began,
        format('process %s (role %L, application %L); end its transaction, or run SELECT pg_terminate_backend(%s)',
          pid, usename, application_name, pid) AS holder
      FROM pg_stat_activity, LATERAL (VALUES (backend_xid, 0), (backend_xmin, 1)) held(horizon, rank)
      WHERE (held.rank = 0 OR datname = current_database()) AND pid <> pg_backend_pid()
        AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
      UNION ALL SELECT transaction, 0, prepared, format('the prepared transaction %L; commit it or roll it back', gid)
      FROM pg_prepared_xacts
      UNION ALL SELECT backend_xmin, 2, NULL,
        format('the standby %L; end its long query, or turn off hot_standby_feedback', application_name)
      FROM pg_stat_replication
      UNION ALL SELECT xmin, 2, NULL,
        format('the replication slot %L; end the long query on its standby, or drop the slot if it is unused', slot_name)
      FROM pg_replication_slots) holders
    WHERE age(horizon) > age(mark::xid) AND (began IS NULL OR began < now() - interval '5s')
    ORDER BY age(horizon) DESC, rank LIMIT 1), '');
EXCEPTION WHEN insufficient_privilege THEN
  -- An administrator has withheld these views, which the client must not take for an outage.
  RETURN int8send((@schema@.head(seen)).cluster_id) || int8send(0) || int8send(0);
END $$;

-- Returns a header, the size of the schema's tables, and the server's version.
CREATE OR REPLACE FUNCTION @schema@.server_status(seen bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
  head record := @schema@.head(seen);
BEGIN
  RETURN @schema@.header(head.cluster_id, head.revision, seen)
    || int8send((SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class WHERE relkind = 'r'
      AND relnamespace = (SELECT c.relnamespace FROM @schema@.meta m JOIN pg_class c ON c.oid = m.tableoid)))
    || int4send(current_setting('server_version_num')::int);
END $$;

CREATE OR REPLACE FUNCTION @schema@.lease_ids(seen bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
  head record := @schema@.head(seen);
BEGIN
  RETURN @schema@.header(head.cluster_id, head.revision, seen)
    || (SELECT coalesce(string_agg(int8send(id), '' ORDER BY expires), '') FROM @schema@.lease);
END $$;
