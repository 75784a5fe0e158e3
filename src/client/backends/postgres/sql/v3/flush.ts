/** Waits for earlier commits to be durable, without writing anything that logical decoding reports. */
import { FLUSH_DENIED, type Schema } from "../schema.ts";

export function flushSql({ id: s }: Schema): string {
  const sequence = `$name$${s}.flush$name$::regclass`;
  const maySet = `has_sequence_privilege(${sequence}, 'UPDATE') AND current_setting('transaction_read_only') = 'off'`;
  return `
-- Its value means nothing. It must stay logged.
CREATE SEQUENCE ${s}.flush MINVALUE 0;

-- A commit waits for the disk and for standbys only if its transaction has an ID and has written WAL. Unlike nextval,
-- setval always does both. It blocks no other caller, and leaves no dead row.
CREATE OR REPLACE FUNCTION ${s}.header(cluster_id bigint, revision bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF revision > seen THEN
    -- The usual settings. Each expression and call is initialized again in every transaction, so this path has few.
    IF current_setting('synchronous_commit') = 'on' AND current_setting('client_min_messages') <> 'error' AND ${maySet} THEN
      RETURN int8send(cluster_id) || int8send(setval(${sequence}, revision));
    END IF;
    ignored := ${s}.commit_durably();
    IF ${maySet} THEN
      ignored := setval(${sequence}, 1);
    ELSE
      BEGIN
        ignored := pg_logical_emit_message(true, 'quorate', '');
      EXCEPTION WHEN insufficient_privilege THEN
        -- Earlier clients would take the original SQLSTATE to mean that their write had no effect.
        RAISE 'cannot wait for the disk: this needs UPDATE on the sequence %, and a read-write transaction', ${sequence}
          USING ERRCODE = '${FLUSH_DENIED}';
      END;
    END IF;
  END IF;
  RETURN int8send(cluster_id) || int8send(revision);
END $$;
`;
}
