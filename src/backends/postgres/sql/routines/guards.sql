-- Fences a user's transaction. It holds "guard_lock" in shared mode for each guarded key, and the store refuses to delete
-- such a key. "held" is a list of "create revision:hex key", as text, which
-- every driver can bind. QR029 only rolls back a subtransaction, and never reaches a client.

-- Runs in the user's transaction, whose role needs only USAGE on the schema. Returns 'held', or 'unknown' if the client
-- must ask the store.
CREATE OR REPLACE FUNCTION @schema@.guard(held text, cluster text, store_role text, idle_ms text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp @pinned_plans@ AS $$
DECLARE
  isolation text := current_setting('transaction_isolation');
  found_cluster bigint;
  is_held bool;
BEGIN
  IF pg_is_in_recovery() THEN RAISE 'Quorate cannot guard on a standby' USING ERRCODE = 'QR023'; END IF;
  IF current_setting('quorate.in_transaction', true) IS DISTINCT FROM 'on' THEN
    RAISE 'Quorate cannot guard outside a transaction' USING ERRCODE = 'QR021';
  END IF;
  PERFORM pg_advisory_xact_lock_shared(@schema@.guard_lock(h.key, h.created)) FROM (
      SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
      FROM string_to_table(held, ' ') item) h;
  -- Waits for a writer that has not seen these locks. Rolling a block back releases its locks, also those on tables.
  BEGIN
    PERFORM pg_advisory_xact_lock_shared(@write_lock@);
    RAISE SQLSTATE 'QR029';
  EXCEPTION WHEN SQLSTATE 'QR029' THEN NULL;
  END;
  BEGIN
    SELECT cluster_id INTO found_cluster FROM @schema@.server_start WHERE started = pg_postmaster_start_time();
    -- In an old snapshot, a row is certainly current only if no transaction has tried to change it. A serializable read
    -- of the lease would conflict with renewals, so there the client's own deadline stands in for the expiry.
    SELECT bool_and(EXISTS (SELECT FROM @schema@.kv WHERE kv.key = h.key AND kv.create_revision = h.created
      AND (isolation IN ('read committed', 'read uncommitted') OR kv.xmax = '0'::xid)
      AND CASE WHEN isolation = 'serializable' THEN kv.lease <> 0
        ELSE coalesce((SELECT expires > clock_timestamp() FROM @schema@.lease WHERE id = kv.lease), false) END))
    INTO is_held FROM (
      SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
      FROM string_to_table(held, ' ') item) h;
    RAISE SQLSTATE 'QR029';
  EXCEPTION WHEN SQLSTATE 'QR029' THEN NULL;
  END;
  IF found_cluster <> cluster::bigint THEN
    RAISE 'the lock belongs to another database' USING ERRCODE = 'QR022';
  END IF;
  -- If the store may not terminate this backend, the server has to.
  IF session_user <> store_role THEN
    IF NOT EXISTS (SELECT FROM pg_roles store, pg_roles own WHERE store.rolname = store_role AND own.rolname = session_user
        AND (store.rolsuper OR NOT own.rolsuper
          AND (pg_has_role(store.oid, own.oid, 'USAGE') OR pg_has_role(store.oid, 'pg_signal_backend', 'USAGE'))))
      AND current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND (idle_ms || 'ms')::interval
    THEN
      PERFORM set_config('idle_in_transaction_session_timeout', idle_ms, true);
    END IF;
  END IF;
  RETURN CASE WHEN is_held AND found_cluster IS NOT NULL THEN 'held' ELSE 'unknown' END;
END $$;

CREATE OR REPLACE FUNCTION @schema@.fail_guard() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RAISE 'a Quorate guard failed, so this transaction must roll back' USING ERRCODE = 'QR020';
END $$;

-- Checks the keys on the store's connection, after "guard". Advisory locks are local to a database, so seeing them also
-- shows that the user's transaction is in this one.
-- Returns 0 if they are held, 1 if one is lost, and 2 if one is not guarded here.
CREATE OR REPLACE FUNCTION @schema@.check_guards(held text, seen bigint) RETURNS bytea LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
BEGIN
  RETURN int8send(head.cluster_id) || int8send(0) || int4send(CASE
    WHEN EXISTS (SELECT FROM (
      SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
      FROM string_to_table(held, ' ') item) h
      WHERE NOT EXISTS (SELECT FROM @schema@.kv
      WHERE kv.key = h.key AND kv.create_revision = h.created
        AND (SELECT expires > clock_timestamp() FROM @schema@.lease WHERE id = kv.lease))) THEN 1
    WHEN EXISTS (SELECT FROM (
      SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
      FROM string_to_table(held, ' ') item) h
      WHERE NOT @schema@.is_guarded(h.key, h.created)) THEN 2
    ELSE 0 END);
END $$;

-- Terminates the backends that guard the keys. Returns the process ID of each, which is 0 for a prepared transaction,
-- and whether it was terminated.
CREATE OR REPLACE FUNCTION @schema@.end_guards(held text, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  response bytea := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
  backend int;
BEGIN
  FOR backend IN SELECT DISTINCT pid FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND mode = 'ShareLock'
    AND granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND (classid::bigint << 32 | objid::bigint) IN (SELECT @schema@.guard_lock(h.key, h.created) FROM (
      SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
      FROM string_to_table(held, ' ') item) h)
  LOOP
    BEGIN
      CONTINUE WHEN NOT pg_terminate_backend(backend);
      response := response || int4send(coalesce(backend, 0)) || int4send((backend IS NOT NULL)::int);
    EXCEPTION WHEN insufficient_privilege THEN
      response := response || int4send(backend) || int4send(0);
    END;
  END LOOP;
  RETURN response;
END $$;
