-- The fast write. PostgreSQL initializes every plan node and expression again for each transaction, which for a write of
-- a few keys costs more than its rows do.

-- Compares revisions, and reads, deletes and puts single keys (store/flat-write.ts). It commits as "write" does if "own" is
-- null, and otherwise as "write_routed" does. It has no effect and reports the revision 0 unless all comparisons hold, all
-- leases exist, no deleted key is guarded, and that procedure would write.
--
--   expected   for each compared key, a create revision, a negated modification revision, or 0 if it must be absent
--   present    a true for each of those that is not 0
--   bounds     the keys from "starts" to "ends" must be older than these
--   positions  numbers the puts, and then the deletions, as in the request
CREATE OR REPLACE PROCEDURE @schema@.write_flat(own bigint, compared bytea[], expected bigint[], present bool[],
  starts bytea[], ends bytea[], bounds bigint[], reads bytea[], deletions bytea[], keys bytea[], vals bytea[],
  leases bigint[], positions int[], seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  cluster_id bigint;
  latest bigint;
  holds bool;
  found_kv bytea;
  deleted int[];
  result bytea := '';
  recipients record;
  written bytea;
  payload text;
  ignored text;
BEGIN
  @use_read_committed@;
  ignored := set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '4s', true)
    || set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true)
    || set_config('enable_bitmapscan', 'off', true) || set_config('jit', 'off', true);
  IF own IS NULL THEN
    FOREACH written IN ARRAY keys || deletions LOOP
      payload := concat_ws(' ', payload, encode(@schema@.log_prefix(written), 'hex'));
    END LOOP;
  END IF;
  -- A statement appears in an error's call stack, which proves to "hadNoEffect" that a lock timeout preceded the commit.
  -- It costs more than an expression, so only a writer that has to wait runs it.
  IF NOT pg_try_advisory_xact_lock(@write_lock@) THEN PERFORM pg_advisory_xact_lock(@write_lock@); END IF;
  SELECT s.cluster_id, (SELECT l.revision FROM @schema@.log l ORDER BY l.revision DESC LIMIT 1),
    present = ARRAY(SELECT expected[array_position(compared, key)] IN (create_revision, -mod_revision)
      FROM @schema@.kv WHERE key = ANY (compared))
    AND leases <@ (ARRAY(SELECT id FROM @schema@.lease WHERE id = ANY (leases)) || 0::bigint)
    AND CASE WHEN own IS NOT NULL THEN pg_sequence_last_value($name$@schema@.broadcast_until$name$::regclass)
      > date_part('epoch', clock_timestamp())::bigint END IS NOT TRUE
  INTO cluster_id, latest, holds
  FROM @schema@.server_start s WHERE s.started = pg_postmaster_start_time() AND s.file = pg_relation_filepath(s.tableoid);
  IF NOT FOUND OR latest < seen THEN
    RAISE 'the server has restarted or was replaced' USING ERRCODE = 'QR001';
  END IF;
  IF holds IS NOT TRUE THEN response := int8send(cluster_id) || int8send(0); RETURN; END IF;
  FOR i IN 1 .. cardinality(starts) LOOP
    PERFORM FROM @schema@.kv WHERE key >= starts[i] AND key < ends[i] AND mod_revision >= bounds[i] LIMIT 1;
    IF FOUND THEN response := int8send(cluster_id) || int8send(0); RETURN; END IF;
  END LOOP;
  FOR i IN 1 .. cardinality(reads) LOOP
    SELECT @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value) INTO found_kv
    FROM @schema@.kv WHERE key = reads[i];
    result := result || coalesce(decode('01', 'hex') || found_kv, decode('00', 'hex'));
  END LOOP;
  latest := latest + 1;
  IF cardinality(deletions) > 0 THEN
    WITH gone AS (DELETE FROM @schema@.kv WHERE key = ANY (deletions)
      RETURNING positions[cardinality(keys) + array_position(deletions, key)] AS place, *),
    logged AS (INSERT INTO @schema@.log (revision, event_count, prefix, part, events)
      SELECT latest, 1, @schema@.log_prefix(key), place, int8send(place::bigint << 32 | length(key))
        || decode(repeat('00', 12), 'hex') || int8send(latest) || decode(repeat('00', 16), 'hex') || key
        || @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value) FROM gone)
    SELECT ARRAY(SELECT CASE WHEN lease <> 0 AND @schema@.is_guarded(key, create_revision) THEN -1 ELSE place END FROM gone)
    INTO deleted;
    IF -1 = ANY (deleted) THEN ROLLBACK; response := int8send(cluster_id) || int8send(0); RETURN; END IF;
    result := result || substring(array_send(deleted) FROM 21);
  END IF;
  -- The subquery has the statement's snapshot, so it finds the previous version.
  WITH put AS (
    INSERT INTO @schema@.kv SELECT unnest(keys), latest, latest, 1, unnest(leases), unnest(vals)
    ON CONFLICT (key) DO UPDATE
    SET mod_revision = excluded.mod_revision, version = kv.version + 1, lease = excluded.lease, value = excluded.value
    RETURNING positions[array_position(keys, key)] AS place, *)
  INSERT INTO @schema@.log (revision, event_count, prefix, part, events)
  SELECT latest, 1, @schema@.log_prefix(key), place,
    int4send(place) || @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value)
    || coalesce((SELECT @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value)
      FROM @schema@.kv WHERE kv.key = put.key AND put.version > 1), '')
  FROM put;
  IF own IS NULL THEN
    -- A notification holds less than 8,000 bytes. An empty one stands for any key.
    ignored := CASE WHEN @schema@.notifies()
      THEN pg_notify('@channel@', CASE WHEN length(payload) < 7000 THEN payload ELSE '' END)::text END;
    COMMIT;
    response := @schema@.header(cluster_id, latest, seen) || result;
    RETURN;
  END IF;
  COMMIT;
  recipients := @schema@.find_recipients(own, latest);
  response := @schema@.header(cluster_id, latest, seen) || recipients.own_payloads || result;
  IF recipients.channels IS NULL THEN RETURN; END IF;
  -- NOTIFY keeps a lock of the whole server until its commit ends, so that commit must not be the one that waits.
  COMMIT;
  ignored := @schema@.notify_recipients(recipients.channels, recipients.payloads);
END $$;

-- The broadcast write of clients up to 0.10, which only compares revisions and puts keys.
CREATE OR REPLACE PROCEDURE @schema@.write_small(compared bytea[], is_creation bool[], expected bigint[], keys bytea[],
  vals bytea[], leases bigint[], seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  present bool[] := '{}';
  positions int[];
  first int;
BEGIN
  FOR i IN 1 .. cardinality(compared) LOOP
    IF NOT is_creation[i] THEN expected[i] := -expected[i]; END IF;
    first := array_position(compared, compared[i]);
    -- "write_flat" can test neither a negative revision nor two revisions of one key. The client then calls "write".
    IF expected[i] <> expected[first] OR expected[i] <> 0 AND (expected[i] > 0) <> is_creation[i] THEN
      response := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
      RETURN;
    END IF;
    IF first = i AND expected[i] <> 0 THEN present := present || true; END IF;
  END LOOP;
  FOR i IN 1 .. cardinality(keys) LOOP
    positions[i] := i;
  END LOOP;
  CALL @schema@.write_flat(NULL, compared, expected, present, '{}', '{}', '{}', '{}', '{}', keys, vals, leases, positions, seen,
    response);
END $$;
