-- A transaction's comparisons and reads. The client flattens it into parallel arrays (store/plan.ts, which also names the
-- kinds of step and the flags), and each step runs one statement over a slice of them.
--
--   steps    three entries per step: its kind, its last operation, and a branch that all its operations are in
--   parents  the branch of each transaction; transaction n has the branches 2n (success) and 2n + 1, and 1 is the root
--   flags    of a read: 1 for keys only, 2 for keys with a lease only, and the count limit from bit 3
--
-- "unnest" stands in select lists, where it streams its rows. In FROM it would copy each array to a tuplestore first.

-- "test" is 4 * target + operator, with etcd's numbers. A comparison of a missing key's value never holds.
CREATE OR REPLACE FUNCTION @schema@.holds(test int, number bigint, val bytea, created bigint, modified bigint, version bigint,
  lease bigint, value bytea) RETURNS bool LANGUAGE sql IMMUTABLE
RETURN coalesce((test & 3 <> 3) = (sign(CASE test >> 2
  WHEN 0 THEN btint8cmp(version, number) WHEN 1 THEN btint8cmp(created, number) WHEN 2 THEN btint8cmp(modified, number)
  WHEN 3 THEN byteacmp(value, val) ELSE btint8cmp(lease, number) END)
  = CASE test & 3 WHEN 1 THEN 1 WHEN 2 THEN -1 ELSE 0 END), false);

-- Whether passing over the range costs more than visiting it for each lease, which costs about as much as 8 keys.
CREATE OR REPLACE FUNCTION @schema@.has_many_keys(start bytea, range_end bytea) RETURNS bool LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end
    OFFSET 8 * (SELECT count(*) FROM @schema@.lease));
END $$;

-- Returns the first or last keys of a range that have a lease, or null if an ordinary read is cheaper, as it is if
-- one in 16 keys of the page has a lease.
CREATE OR REPLACE FUNCTION @schema@.leased_keys(start bytea, range_end bytea, direction bigint, max_rows bigint)
RETURNS bytea[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF direction = 1 THEN
    IF (SELECT count(*)
      FROM (SELECT lease FROM @schema@.kv WHERE key >= start AND key < range_end ORDER BY key ASC LIMIT max_rows) page
      WHERE lease <> 0) * 16 >= max_rows THEN RETURN NULL; END IF;
    IF NOT @schema@.has_many_keys(start, range_end) THEN RETURN NULL; END IF;
    RETURN ARRAY(SELECT key FROM @schema@.lease l,
        LATERAL (SELECT key FROM @schema@.kv WHERE lease = l.id AND lease <> 0 AND key >= start AND key < range_end
          ORDER BY key ASC LIMIT max_rows) leased
      ORDER BY key ASC LIMIT max_rows);
  ELSE
    IF (SELECT count(*)
      FROM (SELECT lease FROM @schema@.kv WHERE key >= start AND key < range_end ORDER BY key DESC LIMIT max_rows) page
      WHERE lease <> 0) * 16 >= max_rows THEN RETURN NULL; END IF;
    IF NOT @schema@.has_many_keys(start, range_end) THEN RETURN NULL; END IF;
    RETURN ARRAY(SELECT key FROM @schema@.lease l,
        LATERAL (SELECT key FROM @schema@.kv WHERE lease = l.id AND lease <> 0 AND key >= start AND key < range_end
          ORDER BY key DESC LIMIT max_rows) leased
      ORDER BY key DESC LIMIT max_rows);
  END IF;
END $$;

-- Stops at the first key that fails. A range can have millions, so a task listing's test of values avoids "holds".
CREATE OR REPLACE FUNCTION @schema@.range_holds(start bytea, range_end bytea, test int, number bigint, val bytea) RETURNS bool
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF test >= 32 THEN -- leasedOnly
    test := test - 32;
    IF @schema@.has_many_keys(start, range_end) THEN
      RETURN NOT EXISTS (SELECT FROM @schema@.lease l,
        LATERAL (SELECT key FROM @schema@.kv WHERE lease = l.id AND lease <> 0 AND key >= start AND key < range_end
        AND NOT @schema@.holds(test, number, val, create_revision, mod_revision, version, lease, value) LIMIT 1) failing);
    END IF;
  END IF;
  IF NOT EXISTS (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end) THEN
    RETURN @schema@.holds(test, number, val, 0, 0, 0, 0, NULL);
  ELSIF test = 13 THEN -- value > val
    RETURN NOT EXISTS (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end AND value <= val);
  ELSIF test = 14 THEN -- value < val
    RETURN NOT EXISTS (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end AND value >= val);
  END IF;
  RETURN NOT EXISTS (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end
    AND NOT @schema@.holds(test, number, val, create_revision, mod_revision, version, lease, value));
END $$;

-- Reads ranges in key order. A negative limit means none.
CREATE OR REPLACE FUNCTION @schema@.read_ranges(taken bool[], first int, branches int[], keys bytea[], ends bytea[],
  flags int[], limits bigint[]) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT coalesce(string_agg('R'::bytea || int4send(first + r.i::int - 1) || int8send(CASE
        WHEN r.max_rows < 0 OR page.size < r.max_rows OR r.flags >> 3 BETWEEN 1 AND page.size THEN page.size
        ELSE (SELECT count(*) FROM (SELECT FROM @schema@.kv WHERE key >= r.start AND key < r.range_end
          LIMIT nullif(r.flags >> 3, 0)) counted) END)
      || int4send(page.size::int) || page.kvs, ''), '')
    FROM unnest(branches, keys, ends, flags, limits) WITH ORDINALITY r(branch, start, range_end, flags, max_rows, i),
    LATERAL (SELECT count(*) AS size, coalesce(string_agg(@schema@.encode_kv(key, create_revision, mod_revision, version, lease,
        CASE WHEN r.flags & 1 = 0 THEN value ELSE '' END), ''), '') AS kvs
      FROM (SELECT * FROM @schema@.kv WHERE key >= r.start AND key < r.range_end ORDER BY key
        LIMIT nullif(r.max_rows, -1)) listed) page
    WHERE taken[r.branch]);
END $$;

-- Reads one range in another order, with filters or at a past revision. The options are the limit, the revision, the
-- sort target, the direction, and the bounds of the modification and create revisions. For a past revision it also
-- returns the later events, which the client undoes, and one more row for each.
CREATE OR REPLACE FUNCTION @schema@.read_special(i int, start bytea, range_end bytea, flags int, current bigint,
  options bigint[])
RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
  undo bytea := '';
  changed bigint := 0;
  max_rows bigint := nullif(options[1], -1);
  leased bytea[];
  size int;
  kvs bytea;
BEGIN
  IF options[2] > current THEN
    RAISE 'future revision' USING ERRCODE = 'QR007';
  ELSIF options[2] > 0 THEN
    IF options[2] < (SELECT compacted FROM @schema@.meta) THEN RAISE 'compacted' USING ERRCODE = 'QR006'; END IF;
    -- More than 255 MiB, in hex, would exceed the longest string of V8.
    SELECT coalesce(sum(event_count), 0), least(coalesce(sum(length(events)), 0), 255 << 20)
    INTO changed, size FROM @schema@.log WHERE revision > options[2] AND @schema@.may_contain(prefix, start, range_end);
    IF size = (255 << 20) THEN RAISE 'compacted' USING ERRCODE = 'QR006'; END IF;
    IF size > 0 THEN
      SELECT string_agg(events, '' ORDER BY revision) INTO undo
      FROM @schema@.log WHERE revision > options[2] AND @schema@.may_contain(prefix, start, range_end);
    END IF;
    IF max_rows > 0 THEN max_rows := max_rows + changed; END IF;
  END IF;
  IF flags & 2 <> 0 THEN leased := @schema@.leased_keys(start, range_end, options[4], max_rows); END IF;
  IF leased IS NOT NULL THEN
    SELECT count(*), string_agg(@schema@.encode_kv(key, create_revision, mod_revision, version, lease,
        CASE WHEN flags & 1 = 0 THEN value ELSE '' END), '' ORDER BY key) INTO size, kvs FROM @schema@.kv WHERE key = ANY (leased);
  ELSIF options[3] = 0 AND options[4] = 1 THEN
    SELECT count(*), string_agg(@schema@.encode_kv(key, create_revision, mod_revision, version, lease,
        CASE WHEN flags & 1 = 0 THEN value ELSE '' END), '') INTO size, kvs
    FROM (SELECT * FROM @schema@.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8] ORDER BY key LIMIT max_rows) listed;
  ELSIF options[3] = 0 THEN
    SELECT count(*), string_agg(@schema@.encode_kv(key, create_revision, mod_revision, version, lease,
        CASE WHEN flags & 1 = 0 THEN value ELSE '' END), '') INTO size, kvs
    FROM (SELECT * FROM @schema@.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8] ORDER BY key DESC LIMIT max_rows) listed;
  ELSE
    SELECT count(*), string_agg(@schema@.encode_kv(key, create_revision, mod_revision, version, lease,
        CASE WHEN flags & 1 = 0 THEN value ELSE '' END), '') INTO size, kvs
    FROM (SELECT * FROM @schema@.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8]
      ORDER BY options[4] * CASE options[3] WHEN 1 THEN version WHEN 2 THEN create_revision ELSE mod_revision END, key
      LIMIT max_rows) listed;
  END IF;
  RETURN 'R'::bytea || int4send(i)
    || int8send((SELECT count(*) FROM (SELECT FROM @schema@.kv WHERE key >= start AND key < range_end
      LIMIT nullif(flags >> 3, 0) + changed) counted))
    || int4send(size) || coalesce(kvs, '') || 'U'::bytea || int4send(i) || int4send(length(undo)) || undo;
END $$;

-- Stable, so that all its statements share one snapshot. It takes no lock.
CREATE OR REPLACE FUNCTION @schema@.read(parents int[], steps int[], branches int[], keys bytea[], ends bytea[],
  vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint)
RETURNS bytea LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  head record := @schema@.head(seen);
  failed int[];
  taken bool[];
  result bytea := '';
  first int;
  last int;
BEGIN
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
  FOR step IN 2 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    CONTINUE WHEN NOT taken[steps[3 * step + 3]];
    CASE steps[3 * step + 1]
    WHEN 2 THEN -- read
      result := result || @schema@.read_ranges(taken, first, branches[first:last], keys[first:last], ends[first:last],
        flags[first:last], numbers[first:last]);
    WHEN 3 THEN -- specialRead
      result := result || @schema@.read_special(first, keys[first], ends[first], flags[first], head.revision,
        extras[numbers[first]:numbers[first] + 7]);
    END CASE;
  END LOOP;
  RETURN @schema@.header(head.cluster_id, head.revision, seen) || substring(array_send(taken) FROM 21) || result;
END $$;
