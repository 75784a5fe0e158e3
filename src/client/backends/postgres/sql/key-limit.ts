/** Finds out whether the index can hold a long key, which depends on how well the server compresses it. */
import { type Schema, USE_READ_COMMITTED } from "./schema.ts";

export function keyLimitFunctions({ id: s }: Schema): string {
  return `
-- Inserts the key with a lease, so that it enters every index, and rolls that back.
-- Returns a header without a revision, and 1 if the key fits.
CREATE PROCEDURE ${s}.accepts_key(candidate bytea, seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  response := int8send((${s}.head(seen)).cluster_id) || int8send(0);
  BEGIN
    INSERT INTO ${s}.kv (key, create_revision, mod_revision, version, lease, value)
    VALUES (candidate, 0, 0, 0, 1, '') ON CONFLICT DO NOTHING;
    RAISE EXCEPTION 'the key fits';
  EXCEPTION
    WHEN raise_exception THEN response := response || int8send(1);
    WHEN program_limit_exceeded THEN response := response || int8send(0);
  END;
END $$;
`;
}
