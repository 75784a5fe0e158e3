-- The general write. "apply" runs any transaction, in the steps that reads.sql describes, and the procedures commit it.
--
--   flags    of a write: 1 to return the previous version, 2 to keep the value, 4 to keep the lease, and the position in the
--            request from bit 3
--
-- Inner joins with "kv" use BETWEEN. With =, a plan that is made while the table is almost empty would scan all of it, and
-- the connection keeps that plan when the table grows. One int8send stands for two int4send, because each call costs.

-- An event is its position in the request, the new version of the key, and the previous version if there is one.
-- A log row has at most 1 MiB, plus one event. Unless the write is routed, this also broadcasts the rows' prefixes.
-- Without "new_revision", each event is logged at its own, which it has at byte 21.
CREATE OR REPLACE FUNCTION @schema@.append_log(new_revision bigint, prefixes bytea[], new_events bytea[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  payload text;
  ignored text;
BEGIN
  IF new_revision IS NOT NULL AND pg_column_size(new_events) <= (1 << 20) THEN
    WITH logged AS (
      INSERT INTO @schema@.log (revision, event_count, prefix, part, events)
      SELECT new_revision, count(*), e.prefix, 0, string_agg(e.event, '')
      FROM (SELECT unnest(prefixes) AS prefix, unnest(new_events) AS event) e
      GROUP BY e.prefix RETURNING prefix)
    SELECT string_agg(encode(prefix, 'hex'), ' ') INTO payload FROM logged;
  ELSE
    WITH logged AS (
      INSERT INTO @schema@.log (revision, event_count, prefix, part, events)
      SELECT e.revision, count(*), e.prefix, e.part, string_agg(e.event, '')
      FROM (SELECT *, sum(length(event)) OVER (ROWS UNBOUNDED PRECEDING) / (1 << 20) AS part,
          coalesce(new_revision, ('x' || encode(substr(event, 21, 8), 'hex'))::bit(64)::bigint) AS revision
        FROM (SELECT unnest(prefixes) AS prefix, unnest(new_events) AS event) listed) e
      GROUP BY e.revision, e.prefix, e.part RETURNING prefix)
    SELECT string_agg(encode(prefix, 'hex'), ' ') INTO payload FROM logged;
  END IF;
  IF current_setting('quorate.is_routed', true) = 'on' THEN RETURN; END IF;
  -- The keys of direct handoffs are announced in full, so that only their recipient reads the log, and "-" marks a deletion.
  -- Any role can listen, so other keys, which may contain the application's IDs, are announced by their prefix.
  -- An event has the length of its key at byte 5, the version at byte 29, and the key at byte 45.
  IF cardinality(prefixes) <= 64 AND strpos(payload, encode('//f', 'hex')) > 0 THEN
    payload := NULL;
    FOR i IN 1 .. cardinality(prefixes) LOOP
      payload := concat_ws(' ', payload,
        CASE WHEN substr(new_events[i], 42 + length(prefixes[i]), 6) IN ('//f/m/', '//f/o/')
        THEN encode(substr(new_events[i], 45, least(('x' || encode(substr(new_events[i], 5, 4), 'hex'))::bit(32)::int, 400)), 'hex')
          || CASE WHEN substr(new_events[i], 29, 8) = int8send(0) THEN '-' ELSE '' END
        ELSE encode(prefixes[i], 'hex') END);
    END LOOP;
  END IF;
  -- A notification holds less than 8,000 bytes. An empty one stands for any key.
  ignored := CASE WHEN @schema@.notifies()
    THEN pg_notify('@channel@', CASE WHEN length(payload) < 7000 THEN payload ELSE '' END)::text END;
END $$;

-- If the root has several transactions, each is a write with a revision of its own (shared-write.sql).
CREATE OR REPLACE FUNCTION @schema@.apply(parents int[], steps int[], branches int[], keys bytea[], ends bytea[],
  vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, OUT cluster_id bigint, OUT revision bigint,
  OUT result bytea)
LANGUAGE plpgsql @pinned_plans@ SET lock_timeout = '4s' AS $$
DECLARE
  head record;
  -- The revision of all events, or null if there are several writes.
  next bigint;
  -- The revision of each branch's events. The root has the last one.
  nexts bigint[];
  failed int[];
  taken bool[];
  first int;
  last int;
  done record;
  prefixes bytea[];
  events bytea[];
  -- The bytes that all events of a step have in common.
  common bytea;
  ignored text;
BEGIN
  ignored := pg_advisory_xact_lock(@write_lock@);
  head := @schema@.head(seen);
  next := head.revision + 1;
  -- The comparisons of single keys, and then those of ranges.
  first := 1;
  last := steps[2];
  IF last > 0 THEN
    SELECT array_agg(c.txn) INTO failed
    FROM (SELECT unnest(branches[first:last]) AS txn, unnest(keys[first:last]) AS key, unnest(vals[first:last]) AS val,
      unnest(flags[first:last]) AS test, unnest(numbers[first:last]) AS number) c
    LEFT JOIN @schema@.kv ON kv.key = c.key
    WHERE NOT @schema@.holds(c.test, c.number, c.val, coalesce(create_revision, 0), coalesce(mod_revision, 0),
      coalesce(version, 0), coalesce(lease, 0), value);
  END IF;
  WHILE last < steps[5] LOOP
    last := last + 1;
    IF NOT @schema@.range_holds(keys[last], ends[last], flags[last], numbers[last], vals[last]) THEN
      failed := failed || branches[last];
    END IF;
  END LOOP;
  taken := true || array_fill(false, ARRAY[2 * cardinality(parents)]);
  FOR txn IN 1 .. cardinality(parents) LOOP
    taken[2 * txn + (txn = ANY (failed) IS TRUE)::int] := taken[parents[txn]];
  END LOOP;
  IF 1 = ANY (parents[2:]) THEN
    nexts := @schema@.assign_revisions(next, taken, parents, steps, branches, keys);
    next := NULL;
  ELSE
    nexts := array_fill(next, ARRAY[cardinality(taken)]);
  END IF;
  result := substring(array_send(taken) FROM 21);
  FOR step IN 2 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    CONTINUE WHEN NOT taken[steps[3 * step + 3]];
    CASE steps[3 * step + 1]
    WHEN 6 THEN -- insert
      common := int8send(1);
      WITH put AS MATERIALIZED (
        SELECT key, value, p.flags, lease, nexts[p.branch] AS created, int8send(nexts[p.branch]) AS encoded
        FROM (SELECT unnest(branches[first:last]) AS branch, unnest(keys[first:last]) AS key, unnest(vals[first:last]) AS value,
          unnest(flags[first:last]) AS flags, unnest(numbers[first:last]) AS lease) p
        WHERE taken[p.branch]),
      inserted AS (INSERT INTO @schema@.kv SELECT key, created, created, 1, lease, value FROM put)
      SELECT array_agg(@schema@.log_prefix(key)) AS prefixes,
        array_agg(int8send((put.flags >> 3)::bigint << 32 | length(key)) || int4send(length(value)) || encoded || encoded
          || common || int8send(lease) || key || value) AS events,
        array_agg(lease) FILTER (WHERE lease <> 0) AS leases
      INTO done FROM put;
      IF done.leases IS NOT NULL THEN
        IF NOT done.leases <@ ARRAY(SELECT id FROM @schema@.lease WHERE id = ANY (done.leases)) THEN
          RAISE 'lease not found' USING ERRCODE = 'QR003';
        END IF;
      END IF;
      prefixes := prefixes || done.prefixes;
      events := events || done.events;
    WHEN 4 THEN -- put
      WITH put AS MATERIALIZED (
        SELECT p.i, p.flags, p.key, coalesce(old.create_revision, nexts[p.branch]) AS created, nexts[p.branch] AS modified,
          coalesce(old.version, 0) + 1 AS version,
          CASE WHEN p.flags & 4 = 0 THEN p.lease ELSE coalesce(old.lease, 0) END AS lease,
          CASE WHEN p.flags & 2 = 0 THEN p.value ELSE coalesce(old.value, '') END AS value,
          @schema@.encode_kv(old.key, old.create_revision, old.mod_revision, old.version, old.lease, old.value) AS previous
        FROM (SELECT unnest(branches[first:last]) AS branch, unnest(keys[first:last]) AS key, unnest(vals[first:last]) AS value,
          unnest(flags[first:last]) AS flags, unnest(numbers[first:last]) AS lease, generate_series(first, last) AS i) p
        LEFT JOIN @schema@.kv old ON old.key = p.key WHERE taken[p.branch]),
      inserted AS (INSERT INTO @schema@.kv SELECT key, created, modified, version, lease, value FROM put WHERE version = 1),
      updated AS (UPDATE @schema@.kv SET mod_revision = modified, version = put.version, lease = put.lease, value = put.value
        FROM put WHERE put.version > 1 AND kv.key BETWEEN put.key AND put.key)
      SELECT array_agg(@schema@.log_prefix(key)) AS prefixes,
        array_agg(int4send(put.flags >> 3) || @schema@.encode_kv(key, created, modified, version, lease, value)
          || coalesce(previous, '')) AS events,
        array_agg(lease) FILTER (WHERE lease <> 0) AS leases,
        string_agg('P'::bytea || int4send(i) || previous, '') FILTER (WHERE put.flags & 1 <> 0) AS result,
        bool_or(version = 1 AND put.flags & 6 <> 0) AS lacks_key
      INTO done FROM put;
      IF done.lacks_key THEN RAISE 'key not found' USING ERRCODE = 'QR005'; END IF;
      IF done.leases IS NOT NULL THEN
        IF NOT done.leases <@ ARRAY(SELECT id FROM @schema@.lease WHERE id = ANY (done.leases)) THEN
          RAISE 'lease not found' USING ERRCODE = 'QR003';
        END IF;
      END IF;
      prefixes := prefixes || done.prefixes;
      events := events || done.events;
      result := result || coalesce(done.result, '');
    WHEN 7 THEN -- deleteKey
      common := int8send(0) || int8send(0);
      WITH deleted AS (
        DELETE FROM @schema@.kv
        USING (SELECT unnest(branches[first:last]) AS branch, unnest(keys[first:last]) AS start,
          unnest(flags[first:last]) AS flags, generate_series(first, last) AS i) d
        WHERE taken[d.branch] AND kv.key BETWEEN d.start AND d.start
        RETURNING d.i, d.flags, d.branch, key, lease, create_revision,
          @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value) AS previous)
      SELECT array_agg(@schema@.log_prefix(key)) AS prefixes,
        array_agg(int8send((deleted.flags >> 3)::bigint << 32 | length(key)) || substr(common, 5) || int8send(nexts[branch])
          || common || key || previous) AS events,
        NULL::bigint[] AS leases,
        string_agg(CASE WHEN deleted.flags & 1 = 0 THEN 'D'::bytea || int4send(i)
          ELSE 'E'::bytea || int4send(i) || previous END, '') AS result,
        string_agg(create_revision || ':' || encode(key, 'hex'), ' ')
          FILTER (WHERE lease <> 0 AND @schema@.is_guarded(key, create_revision)) AS guarded
      INTO done FROM deleted;
      IF done.guarded IS NOT NULL THEN RAISE 'guarded' USING ERRCODE = 'QR002', DETAIL = done.guarded; END IF;
      prefixes := prefixes || done.prefixes;
      events := events || done.events;
      result := result || coalesce(done.result, '');
    WHEN 5 THEN -- deleteRange
      common := int4send(0) || int8send(0) || int8send(next) || int8send(0) || int8send(0);
      WITH deleted AS (
        DELETE FROM @schema@.kv
        USING (SELECT unnest(branches[first:last]) AS branch, unnest(keys[first:last]) AS start,
          unnest(ends[first:last]) AS range_end, unnest(flags[first:last]) AS flags, generate_series(first, last) AS i) d
        WHERE taken[d.branch] AND key >= d.start AND key < d.range_end
        RETURNING d.i, d.flags, key, lease, create_revision,
          @schema@.encode_kv(key, create_revision, mod_revision, version, lease, value) AS previous)
      SELECT array_agg(@schema@.log_prefix(key)) AS prefixes,
        array_agg(int8send((deleted.flags >> 3)::bigint << 32 | length(key)) || common || key || previous) AS events,
        NULL::bigint[] AS leases,
        string_agg(CASE WHEN deleted.flags & 1 = 0 THEN 'D'::bytea || int4send(i)
          ELSE 'E'::bytea || int4send(i) || previous END, '') AS result,
        string_agg(create_revision || ':' || encode(key, 'hex'), ' ')
          FILTER (WHERE lease <> 0 AND @schema@.is_guarded(key, create_revision)) AS guarded
      INTO done FROM deleted;
      IF done.guarded IS NOT NULL THEN RAISE 'guarded' USING ERRCODE = 'QR002', DETAIL = done.guarded; END IF;
      prefixes := prefixes || done.prefixes;
      events := events || done.events;
      result := result || coalesce(done.result, '');
    WHEN 2 THEN -- read
      result := result || @schema@.read_ranges(taken, first, branches[first:last], keys[first:last], ends[first:last],
        flags[first:last], numbers[first:last]);
    WHEN 3 THEN -- specialRead
      result := result || @schema@.read_special(first, keys[first], ends[first], flags[first], head.revision,
        extras[numbers[first]:numbers[first] + 7]);
    END CASE;
  END LOOP;
  cluster_id := head.cluster_id;
  IF events IS NULL THEN
    revision := head.revision;
  ELSE
    revision := nexts[1];
    ignored := @schema@.append_log(next, prefixes, events);
  END IF;
END $$;

-- Commits without waiting for the disk, which releases the write lock early. The procedure's final commit then waits,
-- so concurrent writers share one flush.
CREATE OR REPLACE PROCEDURE @schema@.write(parents int[], steps int[], branches int[], keys bytea[], ends bytea[],
  vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  ignored text;
BEGIN
  @use_read_committed@;
  ignored := set_config('synchronous_commit', 'off', true);
  applied := @schema@.apply(parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen);
  COMMIT;
  response := @schema@.header(applied.cluster_id, applied.revision, seen) || applied.result;
END $$;

-- Like "write", but routed (routing.sql) for the listener "own".
-- While a client depends on broadcasts, it has no effect and reports the revision 0.
CREATE OR REPLACE PROCEDURE @schema@.write_routed(own bigint, parents int[], steps int[], branches int[], keys bytea[],
  ends bytea[], vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  recipients record;
  ignored text;
BEGIN
  IF pg_sequence_last_value($name$@schema@.broadcast_until$name$::regclass) > date_part('epoch', clock_timestamp())::bigint THEN
    response := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
    RETURN;
  END IF;
  @use_read_committed@;
  ignored := set_config('synchronous_commit', 'off', true) || set_config('quorate.is_routed', 'on', true);
  applied := @schema@.apply(parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen);
  -- Without a change, the revision is that of another write.
  IF pg_current_xact_id_if_assigned() IS NULL THEN
    COMMIT;
    response := @schema@.header(applied.cluster_id, applied.revision, seen) || int4send(0) || applied.result;
    RETURN;
  END IF;
  COMMIT;
  recipients := @schema@.find_recipients(own, applied.revision);
  response := @schema@.header(applied.cluster_id, applied.revision, seen) || recipients.own_payloads || applied.result;
  IF recipients.channels IS NULL THEN RETURN; END IF;
  -- NOTIFY keeps a lock of the whole server until its commit ends, so that commit must not be the one that waits.
  COMMIT;
  ignored := @schema@.notify_recipients(recipients.channels, recipients.payloads);
END $$;

-- Returns the weight of the keys that any branch of a transaction overwrites or deletes. It may stop above "max_weight".
CREATE OR REPLACE FUNCTION @schema@.weigh(steps int[], keys bytea[], ends bytea[], key_weight int, max_weight bigint)
RETURNS bigint LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  total bigint := 0;
  first int;
  last int := 0;
BEGIN
  FOR step IN 0 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    CONTINUE WHEN steps[3 * step + 1] NOT IN (4, 7, 5); -- put, deleteKey, deleteRange
    SELECT total + coalesce(sum(weight), 0) INTO total
    FROM (SELECT length(key) + length(value) + key_weight AS weight
      FROM (SELECT unnest(keys[first:last]) AS start, unnest(ends[first:last]) AS range_end) r
      JOIN @schema@.kv ON key >= r.start AND key < coalesce(nullif(r.range_end, ''), r.start || decode('00', 'hex'))
      LIMIT max_weight / key_weight + 1) replaced;
    EXIT WHEN total > max_weight;
  END LOOP;
  RETURN total;
END $$;

-- Like "write", but if the transaction is too heavy, it takes no lock, and reports the revision 0.
CREATE OR REPLACE PROCEDURE @schema@.write_within(key_weight int, max_weight bigint, parents int[], steps int[],
  branches int[], keys bytea[], ends bytea[], vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint,
  INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  weight bigint := @schema@.weigh(steps, keys, ends, key_weight, max_weight);
BEGIN
  IF weight > max_weight THEN
    response := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
  ELSE
    CALL @schema@.write(parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen, response);
  END IF;
END $$;

-- Inserts the key with a lease, so that it enters every index, and rolls that back.
-- Returns a header without a revision, and 1 if the key fits.
CREATE OR REPLACE PROCEDURE @schema@.accepts_key(candidate bytea, seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0);
  BEGIN
    INSERT INTO @schema@.kv (key, create_revision, mod_revision, version, lease, value)
    VALUES (candidate, 0, 0, 0, 1, '') ON CONFLICT DO NOTHING;
    RAISE EXCEPTION 'the key fits';
  EXCEPTION
    WHEN raise_exception THEN response := response || int8send(1);
    WHEN program_limit_exceeded THEN response := response || int8send(0);
  END;
END $$;
