-- Runs several writes in one call of "apply" (store/shared-writes.ts), with the results that they would have in sequence.
-- Each is a transaction whose parent is the root. All comparisons run first, so no write may compare or delete a key that
-- an earlier one writes. None may delete a range, or read at a given revision.

-- Returns "nexts" of "apply". A write that changes no key takes no revision.
CREATE OR REPLACE FUNCTION @schema@.assign_revisions(next bigint, taken bool[], parents int[], steps int[], branches int[],
  keys bytea[]) RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
DECLARE
  -- The branches that change a key if they are taken.
  changing int[] := '{}';
  has_changed bool := false;
  nexts bigint[] := '{}';
  first int;
  last int := 0;
BEGIN
  FOR step IN 0 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    IF steps[3 * step + 1] IN (4, 6) THEN -- put, insert
      changing := changing || branches[first:last];
    ELSIF steps[3 * step + 1] = 7 THEN -- deleteKey
      changing := changing || ARRAY(SELECT d.branch
        FROM (SELECT unnest(branches[first:last]) AS branch, unnest(keys[first:last]) AS start) d
        JOIN @schema@.kv ON kv.key BETWEEN d.start AND d.start);
    END IF;
  END LOOP;
  -- Transactions are numbered depth first, so those of one write are consecutive.
  FOR txn IN 1 .. cardinality(parents) LOOP
    IF parents[txn] = 1 AND has_changed THEN
      next := next + 1;
      has_changed := false;
    END IF;
    nexts := nexts || ARRAY[next, next];
    has_changed := has_changed
      OR taken[2 * txn] AND 2 * txn = ANY (changing) OR taken[2 * txn + 1] AND 2 * txn + 1 = ANY (changing);
  END LOOP;
  RETURN (next - (NOT has_changed)::int) || nexts;
END $$;

-- Commits as "write" does. The calls of all clients first queue for a lock of their own, so any other write waits for at
-- most one of them.
CREATE OR REPLACE PROCEDURE @schema@.write_shared(max_bytes int, parents int[], steps int[], branches int[], keys bytea[],
  ends bytea[], vals bytea[], flags int[], numbers bigint[], extras bigint[], seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  ignored text;
BEGIN
  @use_read_committed@;
  ignored := set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '4s', true);
  -- A statement appears in an error's call stack, which proves to "hadNoEffect" that a lock timeout preceded the commit.
  PERFORM pg_advisory_xact_lock(@shared_write_lock@);
  applied := @schema@.apply(parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen);
  IF length(applied.result) > max_bytes THEN
    RAISE 'the results are too large for one response, so the client repeats these writes separately' USING ERRCODE = 'QR008';
  END IF;
  COMMIT;
  response := @schema@.header(applied.cluster_id, applied.revision, seen) || applied.result;
END $$;
