/** A query that reads the log for any number of watches. It is not part of the schema, and works on every version. */
import { MAX_CHANGES_BYTES } from "./protocol.ts";
import { asBase64, type Schema } from "./schema.ts";

/** A page ends with the revision of this row. */
const PAGE_ROWS = 5_000;
/** A longer row is not searched for a key, because the server would decompress many that do not fit in the response. */
const MAX_SEARCHED_BYTES = 16_384;

/**
 * The parameters are the revisions after and up to which it reads, three arrays for the fields of `RowFilter`, and `seen`.
 * Two rows from `changes` come first. Each further row has events, or a prefix without a filter, or neither, and then a
 * revision. The page covers the highest of those.
 *
 * The subqueries hide the revisions from the planner, which would otherwise plan each execution again.
 * `end_stalled_clients` recognizes the query by its first words.
 *
 * @param isPaced adds a parameter before `seen`, for the size of a page in bytes
 */
export function changesByPrefix({ id: s }: Schema, isPaced: boolean = false): string {
  const [maxBytes, seen] = isPaced ? ["$6::bigint", "$7"] : [MAX_CHANGES_BYTES, "$6"];
  return `SELECT ${s}.changes(${Number.MAX_SAFE_INTEGER}, '{}', '{}', ${seen})::text e, NULL::text p, NULL::bigint r
UNION ALL
SELECT ${asBase64("string_agg(events, '')")}, encode(other, 'escape'), max(revision) FROM (
  SELECT *, sum(length(events)) OVER (ORDER BY revision GROUPS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) bytes FROM (
    SELECT revision, id, CASE WHEN i IS NULL THEN prefix END other,
      CASE WHEN revision > ($4::bigint[])[i] AND i IS NOT NULL
        AND (length(events) > ${MAX_SEARCHED_BYTES} OR position(($5::bytea[])[i] IN events) > 0) THEN events END events
    FROM (SELECT revision, ctid id, prefix, events, array_position($3::bytea[], prefix) i FROM ${s}.log
      WHERE revision > (SELECT $1::bigint) AND revision <= (SELECT $2::bigint)
      ORDER BY revision FETCH FIRST ${PAGE_ROWS} ROWS WITH TIES) page OFFSET 0) filtered) summed
WHERE coalesce(bytes, 0) <= ${maxBytes} GROUP BY other, CASE WHEN events IS NOT NULL THEN id END`;
}
