/** Writes and deletes the log in pieces of a bounded size. */
import { MAX_ROWS_COMPACTED, MIN_REVISIONS_KEPT } from "../history.ts";
import { PINNED_PLANS, RAISED, type Schema } from "../schema.ts";
import { readSpecialFunction } from "../transactions.ts";
import { notify } from "./notifications.ts";

/** A log row has at most this many bytes, plus one event. */
const LOG_ROW_BYTES = 1 << 20;
/** One step of compaction stops after this many stored bytes. */
const MAX_BYTES_COMPACTED = 32 << 20;
/** A longer value, in hex, exceeds the longest string of V8. */
const MAX_UNDO_BYTES = 255 << 20;
/** The log has a row with this revision while rows of an earlier history remain. */
const SWEEP_MARK = 0;

export function boundedLog({ id: s, channel, writeLock }: Schema): string {
  const insertEvents = (part: string, events: string, groups: string): string => `WITH logged AS (
      INSERT INTO ${s}.log (revision, event_count, prefix, part, events)
      SELECT new_revision, count(*), e.prefix, ${part}, string_agg(e.event, '') FROM ${events} e
      GROUP BY ${groups} RETURNING prefix)
    SELECT string_agg(encode(prefix, 'hex'), ' ') INTO payload FROM logged;`;
  const events = "(SELECT unnest(prefixes) AS prefix, unnest(new_events) AS event)";
  const numbered = `(SELECT *, sum(length(event)) OVER (ROWS UNBOUNDED PRECEDING) / ${LOG_ROW_BYTES} AS part
      FROM ${events} listed)`;
  const oldestRows = (condition: string): string => `(SELECT ctid, revision, written,
      sum(pg_column_size(events)) OVER (ORDER BY revision ROWS UNBOUNDED PRECEDING) - pg_column_size(events)
        < ${MAX_BYTES_COMPACTED} AS fits
      FROM ${s}.log WHERE ${condition} ORDER BY revision LIMIT ${MAX_ROWS_COMPACTED}) oldest`;
  const later = `FROM ${s}.log WHERE revision > options[2] AND ${s}.may_contain(prefix, start, range_end)`;
  const readUndo = `SELECT coalesce(sum(event_count), 0), least(coalesce(sum(length(events)), 0), ${MAX_UNDO_BYTES})
    INTO changed, size ${later};
    IF size = ${MAX_UNDO_BYTES} THEN RAISE 'compacted' USING ERRCODE = '${RAISED.compacted}'; END IF;
    IF size > 0 THEN SELECT string_agg(events, '' ORDER BY revision) INTO undo ${later}; END IF;`;
  return `
CREATE OR REPLACE FUNCTION ${s}.append_log(new_revision bigint, prefixes bytea[], new_events bytea[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  payload text;
  ignored text;
BEGIN
  IF pg_column_size(new_events) <= ${LOG_ROW_BYTES} THEN
    ${insertEvents("0", events, "e.prefix")}
  ELSE
    ${insertEvents("e.part", numbered, "e.prefix, e.part")}
  END IF;
  ignored := ${notify(s, channel, "CASE WHEN length(payload) < 7000 THEN payload ELSE '' END")};
END $$;

${readSpecialFunction(s, readUndo)}

-- Call it with the write lock. It leaves the earlier history's log to "compact_by_age", which needs no write lock.
CREATE OR REPLACE FUNCTION ${s}.start_history(first bigint, new_cluster_id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE ${s}.meta SET cluster_id = new_cluster_id, compacted = first WHERE true;
  UPDATE ${s}.server_start SET cluster_id = new_cluster_id WHERE true;
  INSERT INTO ${s}.log (revision, event_count, prefix, events) VALUES (first, 0, '', '');
  INSERT INTO ${s}.log (revision, event_count, prefix, events) VALUES (${SWEEP_MARK}, 0, '', '') ON CONFLICT DO NOTHING;
END $$;

-- Deletes some rows of earlier histories, or else some that are older than "keep_ms". Returns whether more are due.
CREATE OR REPLACE FUNCTION ${s}.compact_by_age(keep_ms bigint, seen bigint) RETURNS bytea
LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  earlier bigint := (SELECT compacted FROM ${s}.meta);
  cutoff timestamptz := now() - keep_ms * interval '1ms';
  target bigint;
  has_more bool;
BEGIN
  IF EXISTS (SELECT FROM ${s}.log WHERE revision = ${SWEEP_MARK}) THEN
    -- The row lock keeps another history from starting before the mark is deleted.
    SELECT compacted INTO earlier FROM ${s}.meta FOR UPDATE SKIP LOCKED;
    has_more := FOUND;
    IF has_more THEN
      DELETE FROM ${s}.log WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM ${oldestRows(`revision > ${SWEEP_MARK} AND revision < earlier`)} WHERE fits));
      IF NOT FOUND THEN DELETE FROM ${s}.log WHERE revision = ${SWEEP_MARK}; END IF;
    END IF;
  ELSIF (SELECT written < cutoff FROM ${s}.log WHERE revision > earlier ORDER BY revision LIMIT 1)
    AND pg_try_advisory_xact_lock(${writeLock + 1n})
  THEN
    SELECT max(revision) FILTER (WHERE fits), count(*) = ${MAX_ROWS_COMPACTED} OR NOT bool_and(fits) INTO target, has_more
    FROM ${oldestRows(`revision > earlier AND revision <= head.revision - ${MIN_REVISIONS_KEPT}`)}
    WHERE written < cutoff;
    UPDATE ${s}.meta SET compacted = target WHERE compacted < target;
    DELETE FROM ${s}.log WHERE revision >= earlier AND revision < target;
  END IF;
  RETURN int8send(head.cluster_id) || int8send(0) || int8send((has_more IS TRUE)::int);
END $$;
`;
}
