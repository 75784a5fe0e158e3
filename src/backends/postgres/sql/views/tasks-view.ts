/**
 * The view of tasks. It repeats in SQL what `work/tasks/admin/listing/status.ts` derives from the keys.
 *
 * It finds a task's other keys in scalar subqueries, because a join could be quadratic with old statistics. Each column
 * has its own, so a query pays only for the columns that it uses, and after any `ORDER BY ... LIMIT`.
 */
import type { Schema } from "../schema.ts";
import { text, time } from "./fields.ts";
import { IS_INDEXED, NAME_END } from "./task-index.ts";

/** Selects the records. A view cannot pin its plan, so the conditions make a scan look expensive with any statistics. */
function records(s: string): string {
  return `(SELECT key, value, substr(key, 6, greatest(${NAME_END} - 6, 0)) AS name,
    substr(key, 1, ${NAME_END} + 1) AS prefix, substr(key, ${NAME_END} + 4) AS part
  FROM ${s}.kv WHERE ${s}.inspect_is_record(key) AND ${IS_INDEXED}
    -- Old statistics may say that this range is empty. In this form, it is estimated at a third of the table.
    AND key > (SELECT 'task/'::bytea) AND key < ANY ((SELECT '{task0}'::bytea[])::bytea[])
    -- Always true. It charges a scan for decoding each row.
    AND (length(key) > 0 OR ${s}.task_id_of_key(key) = ''))`;
}

/**
 * Returns the value of `select`, at an estimated cost near zero: the planner expects a row from the first branch, which
 * has none. It would otherwise charge the subqueries to each lookup, but only once to a scan, and so prefer the scan or
 * start JIT compilation.
 */
function uncharged(select: string): string {
  return `(SELECT NULL FROM generate_series(1, 1000000) WHERE r.state IS NULL UNION ALL (SELECT ${select} OFFSET 0) LIMIT 1)`;
}

/** Returns a `FROM` item that computes `value` once. */
function bind(name: string, value: string): string {
  return `LATERAL (SELECT ${value} AS ${name} OFFSET 0) ${name}_row`;
}

export function tasksView({ id: s }: Schema): string {
  const at = (key: string, column = "o.value"): string => `(SELECT ${column} FROM ${s}.kv o WHERE o.key = ${key})`;
  const anyOf = (keys: string): string => at(`ANY (${keys})`, "count(*) > 0");
  const joined = (prefix: string, count: string): string =>
    at(
      `ANY (${s}.inspect_chunks(${prefix}, ${count}))`,
      `CASE WHEN count(*) = ${count} THEN string_agg(o.value, '' ORDER BY o.key) END`,
    );
  const countKey = "k.prefix || 'a/' || r.message_id";
  const notices = "k.prefix || 'g/w/' || k.part";
  const newline = "position(decode('0a', 'hex') IN message)";
  const byState = (open: string, finished = "NULL"): string =>
    `CASE r.state WHEN 'open' THEN ${uncharged(open)} ELSE ${finished} END`;
  const stage = `CASE WHEN ${at("r.claim", "true")} THEN 'running'
      WHEN ${at("k.prefix || 'j/' || k.part", "true")} THEN 'blockedByDependencies'
      WHEN r.fields->'key' IS NOT NULL AND ${anyOf("r.backlog")} THEN 'blockedByKey'
      WHEN coalesce(r.due_ms, 0) <= 1000 * extract(epoch FROM statement_timestamp()) THEN 'ready'
      WHEN r.notices IS NOT NULL AND ${anyOf("r.notices")} THEN 'ready'
      -- A record lists at most 16 waits, so then any notice may end one.
      WHEN r.fields->'waits'->15 IS NOT NULL AND (SELECT o.key < ${notices} || '0' FROM ${s}.kv o
        WHERE o.key >= ${notices} || '/' ORDER BY o.key LIMIT 1) THEN 'ready'
      WHEN r.fields->'waits' IS NOT NULL THEN 'suspended'
      WHEN r.fields->'reason' IS NOT NULL AND ${at(countKey, "o.value <> '+1' AND o.value NOT LIKE '%.0'")} THEN 'backingOff'
      ELSE 'delayed' END`;
  const message = `${bind("message", at("ANY (r.messages)", "(array_agg(o.value))[1]"))},
    ${bind("envelope", `${s}.inspect_fields(substr(message, 1, ${newline}))`)}`;
  const stored = `coalesce(r.fields->'history',
    ${s}.inspect_fields(${at("k.prefix || 'n/' || convert_to(r.state, 'UTF8') || '/' || k.part")}))`;
  const fromHistory = (value: string): string =>
    uncharged(`${value} FROM (SELECT CASE WHEN stored ? 'hidden' THEN stored || (stored->'hidden') ELSE stored END AS history
      FROM ${bind("stored", stored)}) merged`);
  const attempts = `greatest((${at("r.claim", "true")} IS NOT NULL)::int, ${at(
    countKey,
    "CASE o.value WHEN '' THEN o.version ELSE substring(encode(o.value, 'escape') FROM '^[0-9]{1,16}')::bigint END",
  )})`;
  const dueAt = `CASE WHEN stage IN ('delayed', 'backingOff', 'suspended') OR stage = 'ready' AND r.fields->'waits' IS NULL
    THEN to_timestamp(r.due_ms / 1000.0) END FROM ${bind("stage", stage)}`;
  const runningSince = at(
    "k.prefix || 'started/' || k.part",
    `CASE split_part(encode(o.value, 'escape'), ' ', 1) WHEN ${at("r.claim", "o.create_revision::text")}
    THEN to_timestamp(substring(encode(o.value, 'escape') FROM ' ([0-9]{1,15})')::bigint / 1000.0) END`,
  );
  const openInput = `${s}.inspect_json(CASE WHEN envelope->'c' IS NULL THEN substr(message, ${newline} + 1)
    ELSE ${joined("k.prefix || 'b/' || r.message_id || '/'", `${s}.inspect_number(envelope->'c')`)} END)->'input' FROM ${message}`;
  const keptInput = `${s}.inspect_json(coalesce(${s}.inspect_bytes(history->'input'), ${joined(
    `k.prefix || 'y/' || ${s}.inspect_bytes(history->'chunks'->'token') || '/'`,
    `${s}.inspect_number(history->'chunks'->'count')`,
  )}))`;
  const largeResult = `${s}.inspect_json(CASE WHEN head IS NULL THEN stored ELSE ${joined(
    "k.prefix || 'r/' || k.part || decode('/' || head[2] || '/', 'escape')",
    "(head[1]::bigint + 262143) / 262144",
  )} END) FROM ${bind("stored", at("k.prefix || 'r/' || k.part"))},
    ${bind("head", "regexp_match(encode(substr(stored, 1, 64), 'escape'), '^#([0-9]{1,10}) ([0-9a-f.]+)$')")}`;
  const ifFinished = (field: string): string =>
    `CASE WHEN r.state <> 'open' THEN ${fromHistory(`history->'${field}'`)} END`;
  return `
CREATE OR REPLACE VIEW ${s}.inspect_tasks AS
SELECT ${s}.inspect_text(k.name) AS type, ${s}.task_id_of_key(k.key) AS id,
  ${byState(stage, "r.state")} AS stage,
  ${byState(attempts, `${s}.inspect_number(r.fields->'attempts')`)} AS attempts,
  ${time(s, byState(`envelope->'at' FROM ${message}`, fromHistory("history->'submittedAt'")))} AS submitted_at,
  CASE WHEN r.due_ms < 281470681743360 THEN ${uncharged(dueAt)} END AS due_at,
  ${time(s, `coalesce(r.fields #> '{errors,-1,startedAt}', ${ifFinished("startedAt")})`)} AS started_at,
  ${time(s, ifFinished("finishedAt"))} AS finished_at,
  ${byState(runningSince)} AS running_since,
  ${byState(at("r.claim", "to_hex(o.lease)"))} AS session,
  ${byState(openInput, fromHistory(keptInput))} AS input,
  CASE WHEN r.state <> 'done' THEN NULL WHEN r.fields->'apart' IS NULL THEN ${s}.inspect_json(k.value)->'result'
    ELSE ${uncharged(largeResult)} END AS result,
  ${text(s, "r.fields->'reason'")} AS error,
  k.key AS store_key
FROM ${records(s)} k,
  LATERAL ${s}.inspect_record(k.prefix, k.part, k.value) r,
  -- One row, estimated at 100. If the view seemed to have only one, ORDER BY store_key LIMIT 20 would sort all tasks.
  jsonb_array_elements('[0]') estimate
WHERE r.state IN ('open', 'done', 'failed', 'cancelled');
`;
}
