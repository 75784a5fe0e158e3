/**
 * The functions that run a transaction with puts or deletes, in the steps that `transactions.ts` defines. Results are
 * assigned to `ignored` because PERFORM starts the executor, which an assignment avoids.
 */
import { PINNED_PLANS, RAISED, type Schema, USE_READ_COMMITTED } from "./schema.ts";
import {
  ARGUMENTS,
  FLAG,
  FLAG_BITS,
  FOR_EACH_STEP,
  PARAMETERS,
  readSteps,
  rows,
  STEP,
  takeBranches,
} from "./transactions.ts";

/** Returns SQL for two non-negative integers of four bytes each. One call costs less than two. */
function intPair(high: string, low: string): string {
  return `int8send((${high})::bigint << 32 | ${low})`;
}

/**
 * Returns the condition of an inner join with `kv`. With `=`, a plan that is made while the table is almost empty would
 * scan all of it, and the connection keeps that plan when the table grows.
 */
function hasKey(key: string): string {
  return `kv.key BETWEEN ${key} AND ${key}`;
}

/** Appends the events in `done` to those of the earlier steps. */
const COLLECT_EVENTS = `prefixes := prefixes || done.prefixes;
      events := events || done.events;`;

function checkLeases(s: string): string {
  return `IF done.leases IS NOT NULL THEN
        IF NOT done.leases <@ ARRAY(SELECT id FROM ${s}.lease WHERE id = ANY (done.leases)) THEN
          RAISE 'lease not found' USING ERRCODE = '${RAISED.leaseNotFound}';
        END IF;
      END IF;`;
}

function insertStep(s: string): string {
  return `WHEN ${STEP.insert} THEN
      revisions := int8send(next) || int8send(next) || int8send(1);
      WITH put AS MATERIALIZED (
        SELECT key, value, p.flags, lease
        FROM ${rows({ branch: "branches", key: "keys", value: "vals", flags: "flags", lease: "numbers" })} p
        WHERE taken[p.branch]),
      inserted AS (INSERT INTO ${s}.kv SELECT key, next, next, 1, lease, value FROM put)
      SELECT array_agg(${s}.log_prefix(key)) AS prefixes,
        array_agg(${intPair(`put.flags >> ${FLAG_BITS}`, "length(key)")} || int4send(length(value)) || revisions
          || int8send(lease) || key || value) AS events,
        array_agg(lease) FILTER (WHERE lease <> 0) AS leases
      INTO done FROM put;
      ${checkLeases(s)}
      ${COLLECT_EVENTS}`;
}

function putStep(s: string): string {
  return `WHEN ${STEP.put} THEN
      WITH put AS MATERIALIZED (
        SELECT p.i, p.flags, p.key, coalesce(old.create_revision, next) AS created,
          coalesce(old.version, 0) + 1 AS version,
          CASE WHEN p.flags & ${FLAG.keepLease} = 0 THEN p.lease ELSE coalesce(old.lease, 0) END AS lease,
          CASE WHEN p.flags & ${FLAG.keepValue} = 0 THEN p.value ELSE coalesce(old.value, '') END AS value,
          ${s}.encode_kv(old.key, old.create_revision, old.mod_revision, old.version, old.lease, old.value) AS previous
        FROM ${rows({ branch: "branches", key: "keys", value: "vals", flags: "flags", lease: "numbers" }, true)} p
        LEFT JOIN ${s}.kv old ON old.key = p.key WHERE taken[p.branch]),
      inserted AS (INSERT INTO ${s}.kv SELECT key, created, next, version, lease, value FROM put WHERE version = 1),
      updated AS (UPDATE ${s}.kv SET mod_revision = next, version = put.version, lease = put.lease, value = put.value
        FROM put WHERE put.version > 1 AND ${hasKey("put.key")})
      SELECT array_agg(${s}.log_prefix(key)) AS prefixes,
        array_agg(int4send(put.flags >> ${FLAG_BITS}) || ${s}.encode_kv(key, created, next, version, lease, value)
          || coalesce(previous, '')) AS events,
        array_agg(lease) FILTER (WHERE lease <> 0) AS leases,
        string_agg('P'::bytea || int4send(i) || previous, '') FILTER (WHERE put.flags & ${FLAG.prevKv} <> 0) AS result,
        bool_or(version = 1 AND put.flags & ${FLAG.keepValue | FLAG.keepLease} <> 0) AS lacks_key
      INTO done FROM put;
      IF done.lacks_key THEN RAISE 'key not found' USING ERRCODE = '${RAISED.keyNotFound}'; END IF;
      ${checkLeases(s)}
      ${COLLECT_EVENTS}
      result := result || coalesce(done.result, '');`;
}

function deleteStep(s: string, kind: number, columns: Readonly<Record<string, string>>, condition: string): string {
  return `WHEN ${kind} THEN
      revisions := int4send(0) || int8send(0) || int8send(next) || int8send(0) || int8send(0);
      WITH deleted AS (
        DELETE FROM ${s}.kv USING ${rows({ branch: "branches", ...columns, flags: "flags" }, true)} d
        WHERE taken[d.branch] AND ${condition}
        RETURNING d.i, d.flags, key, lease, create_revision,
          ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value) AS previous)
      SELECT array_agg(${s}.log_prefix(key)) AS prefixes,
        array_agg(${intPair(`deleted.flags >> ${FLAG_BITS}`, "length(key)")} || revisions || key || previous) AS events,
        NULL::bigint[] AS leases,
        string_agg(CASE WHEN deleted.flags & ${FLAG.prevKv} = 0 THEN 'D'::bytea || int4send(i)
          ELSE 'E'::bytea || int4send(i) || previous END, '') AS result,
        string_agg(create_revision || ':' || encode(key, 'hex'), ' ')
          FILTER (WHERE lease <> 0 AND ${s}.is_guarded(key, create_revision)) AS guarded
      INTO done FROM deleted;
      IF done.guarded IS NOT NULL THEN RAISE 'guarded' USING ERRCODE = '${RAISED.guarded}', DETAIL = done.guarded; END IF;
      ${COLLECT_EVENTS}
      result := result || coalesce(done.result, '');`;
}

export function writeFunctions({ id: s, channel, writeLock }: Schema): string {
  return `
-- An event is its position in the request, the new version of the key, and the previous version if there is one.
CREATE OR REPLACE FUNCTION ${s}.append_log(new_revision bigint, prefixes bytea[], new_events bytea[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  payload text;
  ignored text;
BEGIN
  WITH logged AS (
    INSERT INTO ${s}.log (revision, event_count, prefix, events)
    SELECT new_revision, count(*), e.prefix, string_agg(e.event, '') 
    FROM (SELECT unnest(prefixes) AS prefix, unnest(new_events) AS event) e
    GROUP BY e.prefix RETURNING prefix)
  SELECT string_agg(encode(prefix, 'hex'), ' ') INTO payload FROM logged;
  ignored := pg_notify('${channel}', CASE WHEN length(payload) < 7000 THEN payload ELSE '' END);
END $$;

CREATE OR REPLACE FUNCTION ${s}.apply(${PARAMETERS}, OUT cluster_id bigint, OUT revision bigint, OUT result bytea)
LANGUAGE plpgsql ${PINNED_PLANS} SET lock_timeout = '4s' AS $$
DECLARE
  head record;
  next bigint;
  failed int[];
  taken bool[];
  first int;
  last int;
  done record;
  prefixes bytea[];
  events bytea[];
  -- The bytes that all events of a step have in common.
  revisions bytea;
  ignored text;
BEGIN
  ignored := pg_advisory_xact_lock(${writeLock});
  head := ${s}.head(seen);
  next := head.revision + 1;
  ${takeBranches(s)}
  result := substring(array_send(taken) FROM 21);
  ${FOR_EACH_STEP}
    CASE steps[3 * step + 1]
    ${insertStep(s)}
    ${putStep(s)}
    ${deleteStep(s, STEP.deleteKey, { start: "keys" }, hasKey("d.start"))}
    ${deleteStep(s, STEP.deleteRange, { start: "keys", range_end: "ends" }, "key >= d.start AND key < d.range_end")}
    ${readSteps(s)}
    END CASE;
  END LOOP;
  cluster_id := head.cluster_id;
  IF events IS NULL THEN
    revision := head.revision;
  ELSE
    revision := next;
    ignored := ${s}.append_log(next, prefixes, events);
  END IF;
END $$;

-- Commits without waiting for the disk, which releases the write lock early. The procedure's final commit then waits,
-- so concurrent writers share one flush.
CREATE OR REPLACE PROCEDURE ${s}.write(${PARAMETERS}, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  ignored text;
BEGIN
  ${USE_READ_COMMITTED}
  ignored := set_config('synchronous_commit', 'off', true);
  applied := ${s}.apply(${ARGUMENTS});
  COMMIT;
  response := ${s}.header(applied.cluster_id, applied.revision, seen) || applied.result;
END $$;
`;
}
