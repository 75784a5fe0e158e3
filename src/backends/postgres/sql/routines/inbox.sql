-- Moves the rows of the inbox into the store. All procedures use READ COMMITTED, because a serializable read of the inbox
-- could make users' transactions fail. A batch of rows ends at the row that reaches 1,000,000 bytes.

-- A JSON header and the content, each after its length.
CREATE OR REPLACE FUNCTION @schema@.encode_inbox_row(entry @schema@.inbox) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  header bytea := convert_to(json_build_object('id', entry.id::text, 'kind', entry.kind, 'name', entry.name,
    'itemId', entry.item_id, 'options', entry.options, 'hasWrites', entry.writes IS NOT NULL,
    'ageMs', greatest(0, floor(1000 * extract(epoch FROM clock_timestamp() - entry.created))))::text, 'UTF8');
  content bytea := coalesce(entry.writes, convert_to(coalesce(entry.input::text, 'null'), 'UTF8'));
BEGIN
  RETURN int4send(length(header)) || header || int4send(length(content)) || content;
END $$;

-- Returns the next rows of all routes, for a backup.
CREATE OR REPLACE FUNCTION @schema@.list_inbox(after_id bigint) RETURNS bytea LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  entry @schema@.inbox;
  encoded bytea[] := '{}';
  bytes int := 0;
BEGIN
  FOR entry IN SELECT * FROM @schema@.inbox WHERE id > after_id ORDER BY id LIMIT 1000 LOOP
    encoded := encoded || @schema@.encode_inbox_row(entry);
    bytes := bytes + length(encoded[cardinality(encoded)]);
    EXIT WHEN bytes >= 1000000;
  END LOOP;
  RETURN (SELECT string_agg(part, '') FROM unnest(encoded) part);
END $$;

-- Lists the routes that have rows to move, with one index lookup each.
CREATE OR REPLACE FUNCTION @schema@.inbox_routes_body() RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  routes text[] := '{}';
  entry record;
BEGIN
  SELECT route, retry_at INTO entry FROM @schema@.inbox WHERE version = 1 ORDER BY route, retry_at LIMIT 1;
  WHILE FOUND LOOP
    IF entry.retry_at <= now() THEN routes := routes || entry.route; END IF;
    SELECT route, retry_at INTO entry FROM @schema@.inbox WHERE version = 1 AND route > entry.route
    ORDER BY route, retry_at LIMIT 1;
  END LOOP;
  RETURN convert_to(to_json(routes)::text, 'UTF8');
END $$;

CREATE OR REPLACE PROCEDURE @schema@.inbox_routes(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || coalesce(@schema@.inbox_routes_body(), '');
END $$;

-- Always starts at the lowest ID, because a row can commit after rows with higher IDs have been moved.
CREATE OR REPLACE FUNCTION @schema@.read_inbox_body(of_route text, max_rows int) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  entry @schema@.inbox;
  encoded bytea[] := '{}';
  bytes int := 0;
BEGIN
  FOR entry IN SELECT * FROM @schema@.inbox WHERE version = 1 AND route = of_route AND retry_at <= now()
    ORDER BY retry_at, id LIMIT max_rows LOOP
    encoded := encoded || @schema@.encode_inbox_row(entry);
    bytes := bytes + length(encoded[cardinality(encoded)]);
    EXIT WHEN bytes >= 1000000;
  END LOOP;
  RETURN (SELECT string_agg(part, '') FROM unnest(encoded) part);
END $$;

CREATE OR REPLACE PROCEDURE @schema@.read_inbox(of_route text, max_rows int, seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0)
    || coalesce(@schema@.read_inbox_body(of_route, max_rows), '');
END $$;

CREATE OR REPLACE FUNCTION @schema@.read_inbox_tasks_body(of_type text, task_ids text[], after_id bigint) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  entry @schema@.inbox;
  encoded bytea[] := '{}';
  bytes int := 0;
BEGIN
  -- Without the barrier, the planner could walk the whole table in the order of its IDs.
  FOR entry IN WITH matching AS MATERIALIZED (SELECT * FROM @schema@.inbox WHERE item_id = ANY (task_ids))
    SELECT * FROM matching WHERE version = 1 AND kind = 'task' AND name = of_type AND id > after_id ORDER BY id LOOP
    encoded := encoded || @schema@.encode_inbox_row(entry);
    bytes := bytes + length(encoded[cardinality(encoded)]);
    EXIT WHEN bytes >= 1000000;
  END LOOP;
  RETURN (SELECT string_agg(part, '') FROM unnest(encoded) part);
END $$;

CREATE OR REPLACE PROCEDURE @schema@.read_inbox_tasks(of_type text, task_ids text[], after_id bigint, seen bigint,
  INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0)
    || coalesce(@schema@.read_inbox_tasks_body(of_type, task_ids, after_id), '');
END $$;

CREATE OR REPLACE FUNCTION @schema@.postpone_inbox_row_body(row_id bigint, reason text) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
BEGIN
  UPDATE @schema@.inbox SET problem = reason, retry_at = now() + interval '1 minute'
  WHERE id = (SELECT id FROM @schema@.inbox WHERE id = row_id FOR UPDATE SKIP LOCKED);
  RETURN '';
END $$;

CREATE OR REPLACE PROCEDURE @schema@.postpone_inbox_row(row_id bigint, reason text, seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0)
    || coalesce(@schema@.postpone_inbox_row_body(row_id, reason), '');
END $$;

-- Summarizes the oldest rows that have waited for a minute.
CREATE OR REPLACE FUNCTION @schema@.old_inbox_rows_body() RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
BEGIN
  RETURN (SELECT convert_to(coalesce(json_agg(summary), '[]')::text, 'UTF8') FROM (
    SELECT kind, name, version, route, min(id)::text AS id
    FROM (SELECT id, kind, name, version, route, created, problem FROM @schema@.inbox ORDER BY id LIMIT 1000) oldest
    WHERE created < now() - interval '1 minute' AND problem IS NULL GROUP BY kind, name, version, route) summary);
END $$;

CREATE OR REPLACE PROCEDURE @schema@.old_inbox_rows(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || coalesce(@schema@.old_inbox_rows_body(), '');
END $$;

-- Runs a store transaction, and deletes the rows if it wrote anything. Returns null, without any effect, if another
-- client has moved one of the rows.
CREATE OR REPLACE FUNCTION @schema@.apply_inbox(row_ids bigint[], parents int[], steps int[], branches int[], keys bytea[],
  ends bytea[], vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, OUT cluster_id bigint,
  OUT revision bigint, OUT result bytea)
LANGUAGE plpgsql @pinned_plans@ SET lock_timeout = '4s' AS $$
DECLARE
  before bigint;
BEGIN
  PERFORM pg_advisory_xact_lock(@write_lock@);
  SELECT h.cluster_id, h.revision INTO cluster_id, before FROM @schema@.head(seen) h;
  revision := before;
  IF (SELECT count(*) FROM (SELECT FROM @schema@.inbox WHERE id = ANY (row_ids) FOR UPDATE SKIP LOCKED) locked)
    < cardinality(row_ids) THEN RETURN; END IF;
  SELECT a.revision, a.result INTO revision, result
  FROM @schema@.apply(parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen) a;
  IF revision > before THEN DELETE FROM @schema@.inbox WHERE id = ANY (row_ids); END IF;
END $$;

-- Commits like the procedure "write".
CREATE OR REPLACE PROCEDURE @schema@.move_inbox(row_ids bigint[], parents int[], steps int[], branches int[], keys bytea[],
  ends bytea[], vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  applied record;
BEGIN
  @use_read_committed@;
  PERFORM set_config('synchronous_commit', 'off', true);
  applied := @schema@.apply_inbox(row_ids, parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen);
  COMMIT;
  response := @schema@.header(applied.cluster_id, applied.revision, seen) || coalesce(applied.result, '');
END $$;
