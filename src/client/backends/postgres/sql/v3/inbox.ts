/** What `tx.submitAll` adds to the inbox's procedures. */
import { type Schema, USE_READ_COMMITTED } from "../schema.ts";

export function findDuplicatesProcedure({ id: s }: Schema): string {
  return `
-- Calls duplicate_of for each [ID, unique key] of a JSON array.
CREATE PROCEDURE ${s}.find_duplicates(of_kind text, of_name text, items text, seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  response := int8send((${s}.head(seen)).cluster_id) || int8send(0) || convert_to((
    SELECT json_agg(${s}.duplicate_of(of_kind, of_name, item->>0, item->>1) ORDER BY n)::text
    FROM jsonb_array_elements(items::jsonb) WITH ORDINALITY AS listed (item, n)), 'UTF8');
END $$;
`;
}
