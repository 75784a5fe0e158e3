-- Leases. Expiry follows the server's clock, and any client carries it out. Most responses carry no revision, so they need
-- not wait for other clients' writes to be flushed.
--
-- A deletion copies the previous values to the log, so expiry weighs a lease first. A key weighs its size plus 1 KiB, so
-- that one limit bounds both rows and bytes. Work that can be divided releases the write lock after a weight of 8 MiB.

CREATE OR REPLACE FUNCTION @schema@.grant_lease(lease_id bigint, ttl bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  head record := @schema@.head(seen);
BEGIN
  INSERT INTO @schema@.lease VALUES (lease_id, ttl, clock_timestamp() + ttl * interval '1s') ON CONFLICT DO NOTHING;
  IF NOT FOUND THEN RAISE 'lease exists' USING ERRCODE = 'QR004'; END IF;
  PERFORM @schema@.commit_durably();
  RETURN int8send(head.cluster_id) || int8send(0);
END $$;

CREATE OR REPLACE FUNCTION @schema@.renew_lease(lease_id bigint, seen bigint)
RETURNS bytea LANGUAGE plpgsql @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
  ttl bigint;
BEGIN
  UPDATE @schema@.lease SET expires = greatest(expires, clock_timestamp() + ttl_seconds * interval '1s')
  WHERE id = lease_id AND expires > clock_timestamp() RETURNING ttl_seconds INTO ttl;
  PERFORM @schema@.commit_durably();
  RETURN int8send(head.cluster_id) || int8send(0) || int8send(coalesce(ttl, 0));
END $$;

CREATE OR REPLACE FUNCTION @schema@.lease_state(lease_id bigint, with_keys bool, seen bigint) RETURNS bytea
LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
BEGIN
  RETURN @schema@.header(head.cluster_id, head.revision, seen) || coalesce(
    (SELECT int8send(ttl_seconds) || int8send(greatest(0, floor(extract(epoch FROM expires - clock_timestamp())))::bigint)
       || coalesce((SELECT string_agg(int4send(length(key)) || key, '' ORDER BY key) FROM @schema@.kv
                    WHERE with_keys AND kv.lease = lease_id AND kv.lease <> 0), '')
     FROM @schema@.lease WHERE id = lease_id), '');
END $$;

-- Deletes a lease and its keys, and counts the keys. If users' transactions guard some of them, it only lists those.
CREATE OR REPLACE FUNCTION @schema@.delete_lease(lease_id bigint, OUT key_count int, OUT guarded text) LANGUAGE plpgsql AS $$
DECLARE
  next bigint;
  prefixes bytea[];
  events bytea[];
BEGIN
  PERFORM pg_advisory_xact_lock(@write_lock@);
  SELECT string_agg(create_revision || ':' || encode(key, 'hex'), ' ') FILTER (WHERE @schema@.is_guarded(key, create_revision))
  INTO guarded FROM @schema@.kv WHERE lease = lease_id AND lease <> 0;
  IF guarded IS NOT NULL THEN RETURN; END IF;
  next := (@schema@.head(0)).revision + 1;
  DELETE FROM @schema@.lease WHERE id = lease_id;
  WITH deleted AS (DELETE FROM @schema@.kv WHERE lease = lease_id AND lease <> 0 RETURNING *)
  SELECT array_agg(@schema@.log_prefix(key)), array_agg(int4send(0) || @schema@.encode_kv(key, 0, next, 0, 0, '')
    || @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value))
  INTO prefixes, events FROM deleted;
  IF events IS NOT NULL THEN PERFORM @schema@.append_log(next, prefixes, events); END IF;
  key_count := coalesce(cardinality(events), 0);
END $$;

-- Like "delete_lease", but deletes only the newest keys. Those of one write stay together, so a task's record goes with
-- its result, and before the result's chunks. The TTL 0 marks the lease, and keeps a recovery from extending it.
CREATE OR REPLACE FUNCTION @schema@.shrink_lease(lease_id bigint, OUT key_count int, OUT guarded text) LANGUAGE plpgsql AS $$
DECLARE
  chosen bytea[] := ARRAY(SELECT key FROM (
    SELECT key, sum(weight) OVER (ORDER BY mod_revision DESC, key DESC) - weight AS before_key,
      sum(weight) OVER (ORDER BY mod_revision DESC) - sum(weight) OVER (PARTITION BY mod_revision) AS before_write
    FROM (SELECT key, mod_revision, length(key) + length(value) + 1024 AS weight
      FROM @schema@.kv WHERE lease = lease_id AND lease <> 0 ORDER BY key DESC LIMIT 50000) attached) summed
    WHERE before_write < (8 << 20) AND before_key < (16 << 20));
  next bigint;
  prefixes bytea[];
  events bytea[];
BEGIN
  PERFORM pg_advisory_xact_lock(@write_lock@);
  -- The lease is tested in a form that no index supports, so that each key is one lookup.
  SELECT string_agg(create_revision || ':' || encode(key, 'hex'), ' ') FILTER (WHERE @schema@.is_guarded(key, create_revision))
  INTO guarded FROM @schema@.kv WHERE key = ANY (chosen) AND lease - lease_id::numeric = 0;
  IF guarded IS NOT NULL THEN RETURN; END IF;
  next := (@schema@.head(0)).revision + 1;
  UPDATE @schema@.lease SET ttl_seconds = 0 WHERE id = lease_id AND ttl_seconds <> 0;
  WITH deleted AS (DELETE FROM @schema@.kv WHERE key = ANY (chosen) AND lease - lease_id::numeric = 0 RETURNING *)
  SELECT array_agg(@schema@.log_prefix(key)), array_agg(int4send(0) || @schema@.encode_kv(key, 0, next, 0, 0, '')
    || @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value))
  INTO prefixes, events FROM deleted;
  IF events IS NOT NULL THEN PERFORM @schema@.append_log(next, prefixes, events); END IF;
  key_count := coalesce(cardinality(events), 0);
END $$;

CREATE OR REPLACE FUNCTION @schema@.revoke(lease_id bigint, seen bigint) RETURNS bigint
LANGUAGE plpgsql @pinned_plans@ SET lock_timeout = '4s' AS $$
DECLARE
  head record := @schema@.head(seen);
  guarded text;
BEGIN
  -- The row comes before the write lock, because a renewal keeps it locked while its commit waits for the disk.
  PERFORM FROM @schema@.lease WHERE id = lease_id FOR UPDATE;
  IF NOT FOUND THEN RAISE 'lease not found' USING ERRCODE = 'QR003'; END IF;
  SELECT d.guarded INTO guarded FROM @schema@.delete_lease(lease_id) d;
  IF guarded IS NOT NULL THEN RAISE 'guarded' USING ERRCODE = 'QR002', DETAIL = guarded; END IF;
  RETURN head.cluster_id;
END $$;

CREATE OR REPLACE PROCEDURE @schema@.revoke_lease(lease_id bigint, seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  PERFORM set_config('synchronous_commit', 'off', true);
  response := int8send(@schema@.revoke(lease_id, seen)) || int8send(0);
  COMMIT;
  PERFORM @schema@.header(0, 1, 0);
END $$;

-- Returns the time until it should be called again, in ms. For each guarded lease, the time since its expiry and its
-- guarded keys follow.
-- Short TTLs come first and partly deleted leases last, so that a lock does not wait for a backlog of results.
CREATE OR REPLACE FUNCTION @schema@.expire(seen bigint) RETURNS bytea
LANGUAGE plpgsql @pinned_plans@ SET lock_timeout = '4s' AS $$
DECLARE
  head record := @schema@.head(seen);
  checked timestamptz := clock_timestamp();
  lease_id bigint;
  expired record;
  deleted record;
  guarded bytea := '';
  leases int := 0;
  keys int := 0;
  lease_weight bigint;
  total_weight bigint := 0;
  is_divided bool;
  began timestamptz;
BEGIN
  FOR lease_id IN SELECT id
    FROM (SELECT * FROM @schema@.lease WHERE expires <= checked ORDER BY expires DESC LIMIT 5000) due
    ORDER BY nullif(ttl_seconds, 0) NULLS LAST, expires
  LOOP
    SELECT * INTO expired FROM @schema@.lease WHERE id = lease_id FOR UPDATE SKIP LOCKED;
    CONTINUE WHEN NOT FOUND OR expired.expires > checked;
    SELECT coalesce(sum(weight), 0) INTO lease_weight
    FROM (SELECT key, mod_revision, length(key) + length(value) + 1024 AS weight
      FROM @schema@.kv WHERE lease = lease_id AND lease <> 0 ORDER BY key DESC LIMIT 8192) attached;
    IF leases > 0 AND total_weight + lease_weight > (8 << 20) THEN
      RETURN int8send(head.cluster_id) || int8send(0) || int8send(0) || guarded;
    END IF;
    is_divided := lease_weight > (8 << 20);
    IF is_divided AND expired.ttl_seconds <> 0 THEN
      -- For a lease over 128 MiB, one statement would time out, and be repeated for ever. Finished tasks share a lease, but
      -- are independent.
      SELECT sum(weight) > (128 << 20) OR bool_and(encode(key, 'escape') COLLATE "C" ~ '@finished_task_key@')
      INTO is_divided FROM (SELECT key, mod_revision, length(key) + length(value) + 1024 AS weight
      FROM @schema@.kv WHERE lease = lease_id AND lease <> 0 ORDER BY key DESC LIMIT 131072) attached;
    END IF;
    IF is_divided THEN
      deleted := @schema@.shrink_lease(lease_id);
    ELSIF lease_weight <= (8 << 20) THEN
      deleted := @schema@.delete_lease(lease_id);
    ELSE
      -- A slow server would time out on every attempt, so the next call divides the lease.
      PERFORM pg_advisory_xact_lock(@write_lock@);
      began := clock_timestamp();
      BEGIN
        deleted := @schema@.delete_lease(lease_id);
      EXCEPTION WHEN query_canceled THEN
        -- An earlier cancellation does not show that the lease is too heavy.
        IF clock_timestamp() < began + interval '1s' THEN RAISE; END IF;
        UPDATE @schema@.lease SET ttl_seconds = 0 WHERE id = lease_id;
        RETURN int8send(head.cluster_id) || int8send(0) || int8send(0) || guarded;
      END;
    END IF;
    IF deleted.guarded IS NOT NULL THEN
      guarded := guarded || int8send(floor(1000 * extract(epoch FROM checked - expired.expires))::bigint)
        || int4send(length(deleted.guarded)) || convert_to(deleted.guarded, 'SQL_ASCII');
      CONTINUE;
    END IF;
    leases := leases + 1;
    keys := keys + deleted.key_count;
    total_weight := total_weight + lease_weight;
    IF leases >= 64 OR keys >= 2000 OR total_weight > (8 << 20) THEN
      RETURN int8send(head.cluster_id) || int8send(0) || int8send(0) || guarded;
    END IF;
  END LOOP;
  RETURN int8send(head.cluster_id) || int8send(0) || int8send(least(60000, 1 + ceil(1000 * extract(epoch FROM
    (SELECT min(expires) FROM @schema@.lease WHERE expires > checked) - checked)))::bigint) || guarded;
END $$;

-- Nothing waits for this commit. A client that reads its revision flushes it.
CREATE OR REPLACE PROCEDURE @schema@.expire_leases(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  PERFORM set_config('synchronous_commit', 'off', true);
  response := @schema@.expire(seen);
END $$;
