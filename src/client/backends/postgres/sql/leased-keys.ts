/**
 * The functions behind the hint `leasedOnly`. They visit a key range once for each lease, in the index on `(lease, key)`,
 * and so never pass over the keys without a lease.
 */
import type { Schema } from "./schema.ts";

/** Visiting a range for one lease costs about as much as passing over this many keys. */
const KEYS_PER_LEASE = 8;
/** A page is read in key order if at least one in this many of its keys has a lease. */
const SPARSE = 16;

const IN_RANGE = "key >= start AND key < range_end";

/** Returns a subquery with the keys of the range that are attached to the lease `l`. */
export function keysOfLease(s: string): string {
  return `SELECT key FROM ${s}.kv WHERE lease = l.id AND lease <> 0 AND ${IN_RANGE}`;
}

export function leasedKeyFunctions({ id: s }: Schema): string {
  const page = (order: string): string => `
    IF (SELECT count(*) FROM (SELECT lease FROM ${s}.kv WHERE ${IN_RANGE} ORDER BY key ${order} LIMIT max_rows) page
      WHERE lease <> 0) * ${SPARSE} >= max_rows THEN RETURN NULL; END IF;
    IF NOT ${s}.has_many_keys(start, range_end) THEN RETURN NULL; END IF;
    RETURN ARRAY(SELECT key FROM ${s}.lease l, LATERAL (${keysOfLease(s)} ORDER BY key ${order} LIMIT max_rows) leased
      ORDER BY key ${order} LIMIT max_rows);`;
  return `
-- Whether passing over the range costs more than visiting it for each lease.
CREATE FUNCTION ${s}.has_many_keys(start bytea, range_end bytea) RETURNS bool LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (SELECT FROM ${s}.kv WHERE ${IN_RANGE} OFFSET ${KEYS_PER_LEASE} * (SELECT count(*) FROM ${s}.lease));
END $$;

-- Returns the first or last keys of a range that have a lease, or null if an ordinary read is cheaper.
CREATE FUNCTION ${s}.leased_keys(start bytea, range_end bytea, direction bigint, max_rows bigint) RETURNS bytea[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF direction = 1 THEN${page("ASC")}
  ELSE${page("DESC")}
  END IF;
END $$;
`;
}
