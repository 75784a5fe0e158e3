/**
 * Runs a transaction that only compares revisions and puts a few keys (`store/small-write.ts`). PostgreSQL initializes
 * every plan node and expression again for each transaction, which for such a write costs more than its rows do.
 */
import { type Schema, USE_READ_COMMITTED } from "./schema.ts";
import { readHead } from "./tables.ts";

export function smallWriteProcedure({ id: s, channel, writeLock }: Schema): string {
  return `
-- Commits twice, as "write" does. If a comparison fails or a lease is missing, it has no effect and reports the revision 0.
CREATE PROCEDURE ${s}.write_small(compared bytea[], is_creation bool[], expected bigint[], keys bytea[], vals bytea[],
  leases bigint[], seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  cluster_id bigint;
  revision bigint;
  actual bigint;
  lease_id bigint;
  prefixes bytea[];
  payload text;
  ignored text;
BEGIN
  ${USE_READ_COMMITTED}
  ignored := set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '4s', true)
    || set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true);
  FOR i IN 1 .. cardinality(keys) LOOP
    prefixes[i] := ${s}.log_prefix(keys[i]);
    payload := concat_ws(' ', payload, encode(prefixes[i], 'hex'));
  END LOOP;
  ignored := pg_advisory_xact_lock(${writeLock});
  ${readHead(s)}
  FOR i IN 1 .. cardinality(compared) LOOP
    SELECT CASE WHEN is_creation[i] THEN create_revision ELSE mod_revision END INTO actual
    FROM ${s}.kv WHERE key = compared[i];
    IF coalesce(actual, 0) <> expected[i] THEN response := ${s}.header(cluster_id, 0, seen); RETURN; END IF;
  END LOOP;
  FOREACH lease_id IN ARRAY array_remove(leases, 0) LOOP
    PERFORM FROM ${s}.lease WHERE id = lease_id;
    IF NOT FOUND THEN response := ${s}.header(cluster_id, 0, seen); RETURN; END IF;
  END LOOP;
  revision := revision + 1;
  -- The subquery has the statement's snapshot, so it finds the previous version.
  WITH put AS (
    INSERT INTO ${s}.kv SELECT unnest(keys), revision, revision, 1, unnest(leases), unnest(vals)
    ON CONFLICT (key) DO UPDATE
    SET mod_revision = excluded.mod_revision, version = kv.version + 1, lease = excluded.lease, value = excluded.value
    RETURNING array_position(keys, key) AS i, *)
  INSERT INTO ${s}.log (revision, event_count, prefix, part, events)
  SELECT mod_revision, 1, prefixes[i], i,
    int4send(i) || ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value)
    || coalesce((SELECT ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value)
      FROM ${s}.kv WHERE kv.key = put.key AND put.version > 1), '')
  FROM put;
  ignored := pg_notify('${channel}', payload);
  COMMIT;
  response := ${s}.header(cluster_id, revision, seen);
END $$;
`;
}
