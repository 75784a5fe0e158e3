-- Adds tasks and messages to the inbox. What runs in a user's transaction takes no lock that others need, and sends no
-- notification.

-- Submits a task if the calling transaction commits, and returns its ID.
CREATE OR REPLACE FUNCTION @schema@.submit(type text, input jsonb DEFAULT NULL, id text DEFAULT NULL,
  delay_ms float8 DEFAULT NULL,
  priority int DEFAULT NULL, key text DEFAULT NULL, attempts int DEFAULT NULL) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  IF type IS NULL OR type LIKE '%/' OR type LIKE '%//%' THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: type is %s: give the name of a task type, with no "//" in it and no "/" at its end',
      quote_nullable(left(type, 40)));
  END IF;
  -- These limits keep the keys of a task within that of the store, although percent-encoding can triple a name.
  IF octet_length(type) NOT BETWEEN 1 AND 512 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: type is %s: give a text of 1 to 512 bytes', quote_literal(left(type, 40)));
  END IF;
  IF octet_length(id) NOT BETWEEN 1 AND 512 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: id is %s: give a text of 1 to 512 bytes', quote_literal(left(id, 40)));
  END IF;
  IF octet_length(key) NOT BETWEEN 1 AND 512 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: key is %s: give a text of 1 to 512 bytes', quote_literal(left(key, 40)));
  END IF;
  IF octet_length(input::text) > 1000000 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: input is %s: the limit is 1000000; store the data separately and pass a reference',
      octet_length(input::text) || ' bytes');
  END IF;
  IF delay_ms NOT BETWEEN 0 AND 3155760000000 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: delay_ms is %s: give a number of milliseconds from 0 to 3155760000000 (100 years)', delay_ms);
  END IF;
  IF priority NOT BETWEEN 0 AND 9 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: priority is %s: give 0 (highest) to 9', priority);
  END IF;
  IF attempts < 1 THEN
    RAISE invalid_parameter_value USING MESSAGE = format(
      'submit: attempts is %s: give 1 or more', attempts);
  END IF;
  -- Like the IDs that clients generate, it sorts by time.
  id := coalesce(id, lpad(to_hex((extract(epoch FROM clock_timestamp()) * 2048000)::bigint), 14, '0')
    || right(replace(gen_random_uuid()::text, '-', ''), 13));
  INSERT INTO @schema@.inbox (name, item_id, input, options) VALUES (type, submit.id, submit.input,
    jsonb_strip_nulls(jsonb_build_object('delayMs', delay_ms, 'priority', priority, 'key', key, 'attempts', attempts)));
  RETURN id;
END $$;

CREATE OR REPLACE FUNCTION @schema@.inbox_transaction() RETURNS json LANGUAGE plpgsql AS $$
BEGIN
  RETURN json_build_object('id', pg_current_xact_id()::text,
    'isReadCommitted', current_setting('transaction_isolation') IN ('read committed', 'read uncommitted'),
    'clusterId', (SELECT cluster_id::text FROM @schema@.server_start WHERE started = pg_postmaster_start_time()));
END $$;

-- Inserts nothing unless it runs in the transaction "xact". Returns whether it inserted the row.
-- A task with a message ID is a relay, which gets its position at the commit.
CREATE OR REPLACE FUNCTION @schema@.add_to_inbox(xact text, kind text, name text, item_id text, message_id text, writes text)
RETURNS bool LANGUAGE plpgsql AS $$
DECLARE
  inserted tid;
BEGIN
  IF pg_current_xact_id_if_assigned()::text IS DISTINCT FROM xact THEN RETURN false; END IF;
  IF kind = 'task' AND message_id <> '' THEN
    IF has_table_privilege($name$@schema@.relay_order$name$::regclass, 'INSERT')
      AND has_table_privilege($name$@schema@.inbox$name$::regclass, 'SELECT')
    THEN
      INSERT INTO @schema@.inbox (name, item_id, message_id, writes)
      VALUES (name, item_id, message_id, decode(writes, 'base64')) RETURNING ctid INTO inserted;
      INSERT INTO @schema@.relay_order VALUES (inserted);
      RETURN true;
    END IF;
    RAISE WARNING 'tx.submit keeps the order of calls, not of commits: grant % INSERT on %.relay_order and SELECT on the inbox',
      current_user, $name$@schema@$name$;
  END IF;
  INSERT INTO @schema@.inbox (kind, name, item_id, message_id, writes)
  VALUES (kind, name, nullif(item_id, ''), nullif(message_id, ''), decode(writes, 'base64'));
  RETURN true;
END $$;

-- Gives a relay a new row ID, which orders the moves, and a new time in its message ID, which orders its key's backlog.
-- It runs at the commit, while the transaction has its locks, so the relays of two transactions that change one row follow
-- that row. It reads only its own transaction's rows, by their addresses, which causes no serialization failure.
CREATE OR REPLACE FUNCTION @schema@.stamp_relay() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp @pinned_plans@ SET enable_tidscan = on AS $$
DECLARE
  stamp bigint;
BEGIN
  -- A transaction that has become read-only must still commit. Its relays keep the times of their calls.
  IF TG_RELID <> $name$@schema@.relay_order$name$::regclass OR current_setting('transaction_read_only') = 'on' THEN
    RETURN NULL;
  END IF;
  IF TG_NAME = 'clear' THEN
    DELETE FROM @schema@.relay_order WHERE ctid = NEW.ctid;
    RETURN NULL;
  END IF;
  -- The stamps of one transaction rise even if the clock is set back.
  stamp := greatest(extract(epoch FROM clock_timestamp()) * 2048000,
    nullif(current_setting('quorate.relay_stamp', true), '')::bigint + 1);
  PERFORM set_config('quorate.relay_stamp', stamp::text, true);
  UPDATE @schema@.inbox SET id = DEFAULT, created = DEFAULT, message_id = NULL, writes = decode(
    replace(encode(writes, 'escape'), message_id, overlay(message_id PLACING lpad(to_hex(stamp), 14, '0') FROM 1)), 'escape')
  WHERE ctid = NEW.inbox_row AND message_id IS NOT NULL;
  RETURN NULL;
END $$;

-- Returns null if an ID is free. Otherwise returns the ID of the earlier message, or '' for a task.
CREATE OR REPLACE FUNCTION @schema@.duplicate_of(of_kind text, of_name text, of_id text, unique_key text) RETURNS text
LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  earlier text := coalesce(
    (SELECT CASE of_kind WHEN 'queue' THEN encode(value, 'escape') ELSE '' END FROM @schema@.kv
     WHERE key = decode(unique_key, 'base64')),
    (SELECT coalesce(message_id, '') FROM @schema@.inbox
     WHERE item_id = of_id AND kind = of_kind AND name = of_name AND problem IS NULL LIMIT 1));
BEGIN
  -- The caller relies on the earlier one, which may not be durable yet.
  IF earlier IS NOT NULL THEN PERFORM @schema@.header(0, 1, 0); END IF;
  RETURN earlier;
END $$;

CREATE OR REPLACE FUNCTION @schema@.find_duplicate_body(of_kind text, of_name text, of_id text, unique_key text) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ AS $$
BEGIN
  RETURN convert_to(to_json(@schema@.duplicate_of(of_kind, of_name, of_id, unique_key))::text, 'UTF8');
END $$;

CREATE OR REPLACE PROCEDURE @schema@.find_duplicate(of_kind text, of_name text, of_id text, unique_key text, seen bigint,
  INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0)
    || coalesce(@schema@.find_duplicate_body(of_kind, of_name, of_id, unique_key), '');
END $$;

-- Calls duplicate_of for each [ID, unique key] of a JSON array.
CREATE OR REPLACE PROCEDURE @schema@.find_duplicates(of_kind text, of_name text, items text, seen bigint,
  INOUT response bytea)
LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || convert_to((
    SELECT json_agg(@schema@.duplicate_of(of_kind, of_name, item->>0, item->>1) ORDER BY n)::text
    FROM jsonb_array_elements(items::jsonb) WITH ORDINALITY AS listed (item, n)), 'UTF8');
END $$;
