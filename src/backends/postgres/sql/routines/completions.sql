-- Records in the user's transaction that it completes a task or a step. work/workflows/run/completions.ts has the protocol.

-- Runs in the user's transaction, after "guard". The commit must be durable before anyone can see the row.
CREATE OR REPLACE FUNCTION @schema@.complete(hex_lock text, hex_keys text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('quorate.in_transaction', true) IS DISTINCT FROM 'on' THEN
    RAISE 'Quorate cannot complete outside a transaction' USING ERRCODE = 'QR021';
  END IF;
  PERFORM pg_advisory_xact_lock_shared(@schema@.guard_lock(decode(hex_lock, 'hex'), 0)), @schema@.commit_durably();
  INSERT INTO @schema@.completion SELECT sha256(key), key FROM string_to_table(hex_keys, ' ') hex_key, decode(hex_key, 'hex') key;
  RETURN 'recorded';
END $$;

CREATE OR REPLACE FUNCTION @schema@.has_completion(completed bytea) RETURNS bool LANGUAGE plpgsql @pinned_plans@ AS $$
BEGIN
  RETURN EXISTS (SELECT FROM @schema@.completion WHERE digest = sha256(completed));
END $$;

-- Returns 0 if the transaction has rolled back, 1 if it has committed, and 2 if it is open.
-- A transaction releases its locks after its commit is visible, so the row is read last, with a new snapshot.
CREATE OR REPLACE PROCEDURE @schema@.completion_state(hex_key text, seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  state int := 2;
BEGIN
  @use_read_committed@;
  IF NOT @schema@.is_guarded(decode(hex_key, 'hex'), 0) THEN
    state := @schema@.has_completion(decode(hex_key, 'hex'))::int;
  END IF;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || int4send(state);
END $$;

CREATE OR REPLACE FUNCTION @schema@.has_key(wanted bytea) RETURNS bool LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
BEGIN
  RETURN EXISTS (SELECT FROM @schema@.kv WHERE key = wanted);
END $$;

-- Returns how many rows it has deleted.
CREATE OR REPLACE PROCEDURE @schema@.sweep_completions(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  deleted int;
BEGIN
  @use_read_committed@;
  DELETE FROM @schema@.completion WHERE ctid = ANY (ARRAY(SELECT c.ctid FROM @schema@.completion c
    WHERE NOT @schema@.has_key(c.key) LIMIT 5000 FOR UPDATE SKIP LOCKED));
  GET DIAGNOSTICS deleted = ROW_COUNT;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || int4send(deleted);
END $$;
