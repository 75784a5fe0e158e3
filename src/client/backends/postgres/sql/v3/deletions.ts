/**
 * Bounds deletions, whose cost does not follow from the size of the request: each copies the previous values to the log.
 * They are measured first, which is cheap because the length of a value is known without reading it.
 */
import { MAX_EXPIRED_KEYS, MAX_EXPIRED_LEASES } from "../leases.ts";
import { PINNED_PLANS, type Schema } from "../schema.ts";
import { ARGUMENTS, PARAMETERS, rows, STEP } from "../transactions.ts";

/** A key's weight is its size plus this, so that one limit bounds both rows and bytes. */
export const KEY_WEIGHT = 1_024;
/** The weight at which work that can be divided releases the write lock. */
export const STEP_WEIGHT: number = 8 << 20;
/** A heavier lease expires in steps, because one statement would time out, and be repeated for ever. */
const MAX_ATOMIC_WEIGHT = 128 << 20;
/** An earlier cancellation does not show that a lease is too heavy for the server. */
const MIN_ATOMIC_ATTEMPT = "interval '1s'";
/** A step chooses among this many keys of its lease, and a call among this many expired leases. */
const MAX_SORTED_KEYS = 50_000;
const MAX_SORTED_LEASES = 5_000;
/** Matches the keys of finished tasks (`work/tasks/state/endings.ts`), which share a lease but are independent. */
const FINISHED_TASK_KEY = "task/.*//(t|n|r|y|archive)/";

const SIZE = "length(key) + length(value)";

export function boundedDeletions({ id: s, writeLock }: Schema): string {
  const header = "int8send(head.cluster_id) || int8send(0)";
  const keysOf = (lease: string, limit: number): string => `(SELECT key, mod_revision, ${SIZE} + ${KEY_WEIGHT} AS weight
      FROM ${s}.kv WHERE lease = ${lease} AND lease <> 0 ORDER BY key DESC LIMIT ${limit}) attached`;
  // The lease is tested in a form that no index supports, so that each key is one lookup.
  const isChosen = "key = ANY (chosen) AND lease - lease_id::numeric = 0";
  return `
-- Like "delete_lease", but deletes only the newest keys. Those of one write stay together, so a task's record goes with
-- its result, and before the result's chunks. The TTL 0 marks the lease, and keeps a recovery from extending it.
CREATE OR REPLACE FUNCTION ${s}.shrink_lease(lease_id bigint, OUT key_count int, OUT guarded text) LANGUAGE plpgsql AS $$
DECLARE
  chosen bytea[] := ARRAY(SELECT key FROM (
    SELECT key, sum(weight) OVER (ORDER BY mod_revision DESC, key DESC) - weight AS before_key,
      sum(weight) OVER (ORDER BY mod_revision DESC) - sum(weight) OVER (PARTITION BY mod_revision) AS before_write
    FROM ${keysOf("lease_id", MAX_SORTED_KEYS)}) summed
    WHERE before_write < ${STEP_WEIGHT} AND before_key < ${2 * STEP_WEIGHT});
  next bigint;
  prefixes bytea[];
  events bytea[];
BEGIN
  PERFORM pg_advisory_xact_lock(${writeLock});
  SELECT string_agg(create_revision || ':' || encode(key, 'hex'), ' ') FILTER (WHERE ${s}.is_guarded(key, create_revision))
  INTO guarded FROM ${s}.kv WHERE ${isChosen};
  IF guarded IS NOT NULL THEN RETURN; END IF;
  next := (${s}.head(0)).revision + 1;
  UPDATE ${s}.lease SET ttl_seconds = 0 WHERE id = lease_id AND ttl_seconds <> 0;
  WITH deleted AS (DELETE FROM ${s}.kv WHERE ${isChosen} RETURNING *)
  SELECT array_agg(${s}.log_prefix(key)), array_agg(int4send(0) || ${s}.encode_kv(key, 0, next, 0, 0, '')
    || ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value))
  INTO prefixes, events FROM deleted;
  IF events IS NOT NULL THEN PERFORM ${s}.append_log(next, prefixes, events); END IF;
  key_count := coalesce(cardinality(events), 0);
END $$;

-- Short TTLs come first and partly deleted leases last, so that a lock does not wait for a backlog of results.
CREATE OR REPLACE FUNCTION ${s}.expire(seen bigint) RETURNS bytea
LANGUAGE plpgsql ${PINNED_PLANS} SET lock_timeout = '4s' AS $$
DECLARE
  head record := ${s}.head(seen);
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
    FROM (SELECT * FROM ${s}.lease WHERE expires <= checked ORDER BY expires DESC LIMIT ${MAX_SORTED_LEASES}) due
    ORDER BY nullif(ttl_seconds, 0) NULLS LAST, expires
  LOOP
    SELECT * INTO expired FROM ${s}.lease WHERE id = lease_id FOR UPDATE SKIP LOCKED;
    CONTINUE WHEN NOT FOUND OR expired.expires > checked;
    SELECT coalesce(sum(weight), 0) INTO lease_weight FROM ${keysOf("lease_id", STEP_WEIGHT / KEY_WEIGHT)};
    IF leases > 0 AND total_weight + lease_weight > ${STEP_WEIGHT} THEN RETURN ${header} || int8send(0) || guarded; END IF;
    is_divided := lease_weight > ${STEP_WEIGHT};
    IF is_divided AND expired.ttl_seconds <> 0 THEN
      SELECT sum(weight) > ${MAX_ATOMIC_WEIGHT} OR bool_and(encode(key, 'escape') COLLATE "C" ~ '${FINISHED_TASK_KEY}')
      INTO is_divided FROM ${keysOf("lease_id", MAX_ATOMIC_WEIGHT / KEY_WEIGHT)};
    END IF;
    IF is_divided THEN
      deleted := ${s}.shrink_lease(lease_id);
    ELSIF lease_weight <= ${STEP_WEIGHT} THEN
      deleted := ${s}.delete_lease(lease_id);
    ELSE
      -- A slow server would time out on every attempt, so the next call divides the lease.
      PERFORM pg_advisory_xact_lock(${writeLock});
      began := clock_timestamp();
      BEGIN
        deleted := ${s}.delete_lease(lease_id);
      EXCEPTION WHEN query_canceled THEN
        IF clock_timestamp() < began + ${MIN_ATOMIC_ATTEMPT} THEN RAISE; END IF;
        UPDATE ${s}.lease SET ttl_seconds = 0 WHERE id = lease_id;
        RETURN ${header} || int8send(0) || guarded;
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
    IF leases >= ${MAX_EXPIRED_LEASES} OR keys >= ${MAX_EXPIRED_KEYS} OR total_weight > ${STEP_WEIGHT} THEN
      RETURN ${header} || int8send(0) || guarded;
    END IF;
  END LOOP;
  RETURN ${header} || int8send(least(60000, 1 + ceil(1000 * extract(epoch FROM
    (SELECT min(expires) FROM ${s}.lease WHERE expires > checked) - checked)))::bigint) || guarded;
END $$;

-- Returns the weight of the keys that any branch of a transaction overwrites or deletes. It may stop above "max_weight".
CREATE OR REPLACE FUNCTION ${s}.weigh(steps int[], keys bytea[], ends bytea[], key_weight int, max_weight bigint)
RETURNS bigint LANGUAGE plpgsql STABLE ${PINNED_PLANS} AS $$
DECLARE
  total bigint := 0;
  first int;
  last int := 0;
BEGIN
  FOR step IN 0 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    CONTINUE WHEN steps[3 * step + 1] NOT IN (${STEP.put}, ${STEP.deleteKey}, ${STEP.deleteRange});
    SELECT total + coalesce(sum(weight), 0) INTO total
    FROM (SELECT ${SIZE} + key_weight AS weight FROM ${rows({ start: "keys", range_end: "ends" })} r
      JOIN ${s}.kv ON key >= r.start AND key < coalesce(nullif(r.range_end, ''), r.start || decode('00', 'hex'))
      LIMIT max_weight / key_weight + 1) replaced;
    EXIT WHEN total > max_weight;
  END LOOP;
  RETURN total;
END $$;

-- Like "write", but if the transaction is too heavy, it takes no lock, and reports the revision 0.
CREATE OR REPLACE PROCEDURE ${s}.write_within(key_weight int, max_weight bigint, ${PARAMETERS}, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  weight bigint := ${s}.weigh(steps, keys, ends, key_weight, max_weight);
BEGIN
  IF weight > max_weight THEN
    response := int8send((${s}.head(seen)).cluster_id) || int8send(0);
  ELSE
    CALL ${s}.write(${ARGUMENTS}, response);
  END IF;
END $$;
`;
}
