/**
 * Runs a transaction that only compares revisions and puts a few keys (`store/small-write.ts`). PostgreSQL initializes
 * every plan node and expression again for each transaction, which for such a write costs more than its rows do.
 */
import { type Schema, USE_READ_COMMITTED } from "./schema.ts";

const PARAMETERS = `compared bytea[], is_creation bool[], expected bigint[], keys bytea[], vals bytea[], leases bigint[],
  seen bigint`;

export function smallWriteFunctions({ id: s, channel, writeLock }: Schema): string {
  return `
-- Returns the revision 0, and has no effect, if a comparison fails or a lease is missing.
CREATE FUNCTION ${s}.apply_small(${PARAMETERS}, OUT cluster_id bigint, OUT revision bigint)
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET lock_timeout = '4s' AS $$
DECLARE
  head record;
  next bigint;
  actual bigint;
  lease_id bigint;
  prefixes bytea[];
  payload text;
  ignored text;
BEGIN
  revision := 0;
  FOR i IN 1 .. cardinality(keys) LOOP
    prefixes[i] := ${s}.log_prefix(keys[i]);
    payload := concat_ws(' ', payload, encode(prefixes[i], 'hex'));
  END LOOP;
  ignored := pg_advisory_xact_lock(${writeLock});
  head := ${s}.head(seen);
  cluster_id := head.cluster_id;
  FOR i IN 1 .. cardinality(compared) LOOP
    SELECT CASE WHEN is_creation[i] THEN create_revision ELSE mod_revision END INTO actual
    FROM ${s}.kv WHERE key = compared[i];
    IF coalesce(actual, 0) <> expected[i] THEN RETURN; END IF;
  END LOOP;
  FOREACH lease_id IN ARRAY array_remove(leases, 0) LOOP
    PERFORM FROM ${s}.lease WHERE id = lease_id;
    IF NOT FOUND THEN RETURN; END IF;
  END LOOP;
  next := head.revision + 1;
  -- The subquery has the statement's snapshot, so it finds the previous version.
  WITH put AS (
    INSERT INTO ${s}.kv SELECT unnest(keys), next, next, 1, unnest(leases), unnest(vals)
    ON CONFLICT (key) DO UPDATE SET mod_revision = next, version = kv.version + 1, lease = excluded.lease, value = excluded.value
    RETURNING array_position(keys, key) AS i, *)
  INSERT INTO ${s}.log (revision, event_count, prefix, part, events)
  SELECT next, 1, prefixes[i], i, int4send(i) || ${s}.encode_kv(key, create_revision, next, version, lease, value)
    || coalesce((SELECT ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value)
      FROM ${s}.kv WHERE kv.key = put.key AND put.version > 1), '')
  FROM put;
  ignored := pg_notify('${channel}', payload);
  revision := next;
END $$;

-- Commits twice, as "write" does.
CREATE PROCEDURE ${s}.write_small(${PARAMETERS}, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  ignored text;
BEGIN
  ${USE_READ_COMMITTED}
  ignored := set_config('synchronous_commit', 'off', true);
  applied := ${s}.apply_small(compared, is_creation, expected, keys, vals, leases, seen);
  COMMIT;
  response := ${s}.header(applied.cluster_id, applied.revision, seen);
END $$;
`;
}
