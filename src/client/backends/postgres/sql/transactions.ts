/**
 * The functions that run a transaction's comparisons and reads. The client flattens it into parallel arrays
 * (`store/plan.ts`), and each step runs one statement over a slice of them.
 */
import { CompareResult, CompareTarget } from "../../../../shared/wire/kv.ts";
import { keysOfLease } from "./leased-keys.ts";
import { PINNED_PLANS, RAISED, type Schema } from "./schema.ts";

/** The kinds of step. */
export const STEP = {
  compare: 0,
  compareRange: 1,
  read: 2,
  specialRead: 3,
  put: 4,
  deleteRange: 5,
  /** A put of a key that the transaction's comparisons prove to be absent. */
  insert: 6,
  deleteKey: 7,
} as const;

/** The bits of an operation's flags. Higher bits hold a read's count limit, or a write's position in the request. */
export const FLAG = { keysOnly: 1, leasedOnly: 2, prevKv: 1, keepValue: 2, keepLease: 4 } as const;
export const FLAG_BITS = 3;
/** Added to the test of a comparison over a range, which may then ignore keys without a lease. */
export const TEST_LEASED_ONLY = 32;

export const PARAMETERS = `parents int[], steps int[], branches int[], keys bytea[], ends bytea[], vals bytea[], flags int[],
  numbers bigint[], extras bigint[], seen bigint`;
export const ARGUMENTS = "parents, steps, branches, keys, ends, vals, flags, numbers, extras, seen";

/** `steps` has three entries per step: its kind, its last operation, and a branch that all its operations are in. */
export const FOR_EACH_STEP = `FOR step IN 2 .. cardinality(steps) / 3 - 1 LOOP
    first := last + 1;
    last := steps[3 * step + 2];
    CONTINUE WHEN NOT taken[steps[3 * step + 3]];`;

const IN_RANGE = "key >= start AND key < range_end";

/** Returns SQL for the current step's slice of each array. */
function slices(...arrays: readonly string[]): string {
  return arrays.map((array) => `${array}[first:last]`).join(", ");
}

/**
 * Returns a subquery over the current step's slice of each array, by column name. In a select list, `unnest` streams its
 * rows. In FROM it would copy each array to a tuplestore first.
 * @param isNumbered adds the column `i`, the operation's index
 */
export function rows(columns: Readonly<Record<string, string>>, isNumbered = false): string {
  const list = Object.entries(columns).map(([name, array]) => `unnest(${slices(array)}) AS ${name}`);
  return `(SELECT ${[...list, ...(isNumbered ? ["generate_series(first, last) AS i"] : [])].join(", ")})`;
}

/**
 * Evaluates all comparisons, and sets `taken` and `last`. Transaction n has the branches 2n (success) and 2n + 1
 * (failure), and 1 is the root. The first two steps hold the comparisons of single keys and of ranges, and may be empty.
 */
export function takeBranches(s: string): string {
  return `first := 1;
  last := steps[2];
  IF last > 0 THEN
    SELECT array_agg(c.txn) INTO failed
    FROM ${rows({ txn: "branches", key: "keys", val: "vals", test: "flags", number: "numbers" })} c
    LEFT JOIN ${s}.kv ON kv.key = c.key
    WHERE NOT ${s}.holds(c.test, c.number, c.val, coalesce(create_revision, 0), coalesce(mod_revision, 0),
      coalesce(version, 0), coalesce(lease, 0), value);
  END IF;
  WHILE last < steps[5] LOOP
    last := last + 1;
    IF NOT ${s}.range_holds(keys[last], ends[last], flags[last], numbers[last], vals[last]) THEN
      failed := failed || branches[last];
    END IF;
  END LOOP;
  taken := true || array_fill(false, ARRAY[2 * cardinality(parents)]);
  FOR txn IN 1 .. cardinality(parents) LOOP
    taken[2 * txn + (txn = ANY (failed) IS TRUE)::int] := taken[parents[txn]];
  END LOOP;`;
}

export function readSteps(s: string): string {
  return `WHEN ${STEP.read} THEN
      result := result || ${s}.read_ranges(taken, first, ${slices("branches", "keys", "ends", "flags", "numbers")});
    WHEN ${STEP.specialRead} THEN
      result := result || ${s}.read_special(first, keys[first], ends[first], flags[first], head.revision,
        extras[numbers[first]:numbers[first] + 7]);`;
}

export function readFunctions({ id: s }: Schema): string {
  const readUndo = `SELECT coalesce(string_agg(events, '' ORDER BY revision), ''), coalesce(sum(event_count), 0) INTO undo, changed
    FROM ${s}.log WHERE revision > options[2] AND ${s}.may_contain(prefix, start, range_end);`;
  return `
-- "test" is 4 * target + operator, with etcd's numbers. A comparison of a missing key's value never holds.
CREATE OR REPLACE FUNCTION ${s}.holds(test int, number bigint, val bytea, created bigint, modified bigint, version bigint,
  lease bigint, value bytea) RETURNS bool LANGUAGE sql IMMUTABLE
RETURN coalesce((test & 3 <> 3) = (sign(CASE test >> 2
  WHEN 0 THEN btint8cmp(version, number) WHEN 1 THEN btint8cmp(created, number) WHEN 2 THEN btint8cmp(modified, number)
  WHEN 3 THEN byteacmp(value, val) ELSE btint8cmp(lease, number) END)
  = CASE test & 3 WHEN 1 THEN 1 WHEN 2 THEN -1 ELSE 0 END), false);

-- Stops at the first key that fails. A range can have millions, so a task listing's test of values avoids "holds".
CREATE OR REPLACE FUNCTION ${s}.range_holds(start bytea, range_end bytea, test int, number bigint, val bytea) RETURNS bool
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF test >= ${TEST_LEASED_ONLY} THEN
    test := test - ${TEST_LEASED_ONLY};
    IF ${s}.has_many_keys(start, range_end) THEN
      RETURN NOT EXISTS (SELECT FROM ${s}.lease l, LATERAL (${keysOfLease(s)}
        AND NOT ${s}.holds(test, number, val, create_revision, mod_revision, version, lease, value) LIMIT 1) failing);
    END IF;
  END IF;
  IF NOT EXISTS (SELECT FROM ${s}.kv WHERE ${IN_RANGE}) THEN
    RETURN ${s}.holds(test, number, val, 0, 0, 0, 0, NULL);
  ELSIF test = ${4 * CompareTarget.value + CompareResult.greater} THEN
    RETURN NOT EXISTS (SELECT FROM ${s}.kv WHERE ${IN_RANGE} AND value <= val);
  ELSIF test = ${4 * CompareTarget.value + CompareResult.less} THEN
    RETURN NOT EXISTS (SELECT FROM ${s}.kv WHERE ${IN_RANGE} AND value >= val);
  END IF;
  RETURN NOT EXISTS (SELECT FROM ${s}.kv WHERE ${IN_RANGE}
    AND NOT ${s}.holds(test, number, val, create_revision, mod_revision, version, lease, value));
END $$;

-- Reads ranges in key order. A negative limit means none.
CREATE OR REPLACE FUNCTION ${s}.read_ranges(taken bool[], first int, branches int[], keys bytea[], ends bytea[], flags int[],
  limits bigint[]) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT coalesce(string_agg('R'::bytea || int4send(first + r.i::int - 1) || int8send(CASE
        WHEN r.max_rows < 0 OR page.size < r.max_rows OR r.flags >> ${FLAG_BITS} BETWEEN 1 AND page.size THEN page.size
        ELSE (SELECT count(*) FROM (SELECT FROM ${s}.kv WHERE key >= r.start AND key < r.range_end
          LIMIT nullif(r.flags >> ${FLAG_BITS}, 0)) counted) END)
      || int4send(page.size::int) || page.kvs, ''), '')
    FROM unnest(branches, keys, ends, flags, limits) WITH ORDINALITY r(branch, start, range_end, flags, max_rows, i),
    LATERAL (SELECT count(*) AS size, coalesce(string_agg(${encoded(s, "r.flags")}, ''), '') AS kvs
      FROM (SELECT * FROM ${s}.kv WHERE key >= r.start AND key < r.range_end ORDER BY key
        LIMIT nullif(r.max_rows, -1)) listed) page
    WHERE taken[r.branch]);
END $$;

${readSpecialFunction(s, readUndo)}

-- Stable, so that all its statements share one snapshot. It takes no lock.
CREATE OR REPLACE FUNCTION ${s}.read(${PARAMETERS})
RETURNS bytea LANGUAGE plpgsql STABLE ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  failed int[];
  taken bool[];
  result bytea := '';
  first int;
  last int;
BEGIN
  ${takeBranches(s)}
  ${FOR_EACH_STEP}
    CASE steps[3 * step + 1]
    ${readSteps(s)}
    END CASE;
  END LOOP;
  RETURN ${s}.header(head.cluster_id, head.revision, seen) || substring(array_send(taken) FROM 21) || result;
END $$;
`;
}

function encoded(s: string, flags: string): string {
  return `${s}.encode_kv(key, create_revision, mod_revision, version, lease,
    CASE WHEN ${flags} & ${FLAG.keysOnly} = 0 THEN value ELSE '' END)`;
}

/** @param readUndo statements that set `undo` to the later events, and `changed` to their number */
export function readSpecialFunction(s: string, readUndo: string): string {
  return `-- Reads one range in another order, with filters or at a past revision. The options are the limit, the revision, the
-- sort target, the direction, and the bounds of the modification and create revisions. For a past revision it also
-- returns the later events, which the client undoes, and one more row for each.
CREATE OR REPLACE FUNCTION ${s}.read_special(i int, start bytea, range_end bytea, flags int, current bigint, options bigint[])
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
    RAISE 'future revision' USING ERRCODE = '${RAISED.futureRevision}';
  ELSIF options[2] > 0 THEN
    IF options[2] < (SELECT compacted FROM ${s}.meta) THEN RAISE 'compacted' USING ERRCODE = '${RAISED.compacted}'; END IF;
    ${readUndo}
    IF max_rows > 0 THEN max_rows := max_rows + changed; END IF;
  END IF;
  IF flags & ${FLAG.leasedOnly} <> 0 THEN leased := ${s}.leased_keys(start, range_end, options[4], max_rows); END IF;
  IF leased IS NOT NULL THEN
    SELECT count(*), string_agg(${encoded(s, "flags")}, '' ORDER BY key) INTO size, kvs FROM ${s}.kv WHERE key = ANY (leased);
  ELSIF options[3] = 0 AND options[4] = 1 THEN
    SELECT count(*), string_agg(${encoded(s, "flags")}, '') INTO size, kvs
    FROM (SELECT * FROM ${s}.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8] ORDER BY key LIMIT max_rows) listed;
  ELSIF options[3] = 0 THEN
    SELECT count(*), string_agg(${encoded(s, "flags")}, '') INTO size, kvs
    FROM (SELECT * FROM ${s}.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8] ORDER BY key DESC LIMIT max_rows) listed;
  ELSE
    SELECT count(*), string_agg(${encoded(s, "flags")}, '') INTO size, kvs
    FROM (SELECT * FROM ${s}.kv WHERE key >= start AND key < range_end AND mod_revision BETWEEN options[5] AND options[6]
      AND create_revision BETWEEN options[7] AND options[8]
      ORDER BY options[4] * CASE options[3] WHEN 1 THEN version WHEN 2 THEN create_revision ELSE mod_revision END, key
      LIMIT max_rows) listed;
  END IF;
  RETURN 'R'::bytea || int4send(i)
    || int8send((SELECT count(*) FROM (SELECT FROM ${s}.kv WHERE key >= start AND key < range_end
      LIMIT nullif(flags >> ${FLAG_BITS}, 0) + changed) counted))
    || int4send(size) || coalesce(kvs, '') || 'U'::bytea || int4send(i) || int4send(length(undo)) || undo;
END $$;`;
}
