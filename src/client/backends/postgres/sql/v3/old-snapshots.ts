/** Finds what keeps PostgreSQL from removing dead rows (`store/old-snapshots.ts`). */
import type { Schema } from "../schema.ts";

/** Shorter transactions are not reported. Only a role with `pg_read_all_stats` sees the age of other roles' sessions. */
const MIN_AGE = "interval '5s'";

export function oldSnapshotFunction({ id: s }: Schema): string {
  return `
-- Returns the "mark" for the next call. If something has held back vacuum since "mark", its name and the remedy follow.
-- An open transaction's ID is also the xmin of every later snapshot, in any database, so it wins a tie.
CREATE OR REPLACE FUNCTION ${s}.oldest_snapshot(mark xid8, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
  RETURN int8send((${s}.head(seen)).cluster_id) || int8send(0) || xid8send(pg_snapshot_xmax(pg_current_snapshot()))
    || coalesce((SELECT convert_to(holder, 'UTF8') FROM (
      SELECT held.horizon, held.rank, xact_start AS began,
        format('process %s (role %L, application %L); end its transaction, or run SELECT pg_terminate_backend(%s)',
          pid, usename, application_name, pid) AS holder
      FROM pg_stat_activity, LATERAL (VALUES (backend_xid, 0), (backend_xmin, 1)) held(horizon, rank)
      WHERE (held.rank = 0 OR datname = current_database()) AND pid <> pg_backend_pid()
        AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
      UNION ALL SELECT transaction, 0, prepared, format('the prepared transaction %L; commit it or roll it back', gid)
      FROM pg_prepared_xacts
      UNION ALL SELECT backend_xmin, 2, NULL,
        format('the standby %L; end its long query, or turn off hot_standby_feedback', application_name)
      FROM pg_stat_replication
      UNION ALL SELECT xmin, 2, NULL,
        format('the replication slot %L; end the long query on its standby, or drop the slot if it is unused', slot_name)
      FROM pg_replication_slots) holders
    WHERE age(horizon) > age(mark::xid) AND (began IS NULL OR began < now() - ${MIN_AGE})
    ORDER BY age(horizon) DESC, rank LIMIT 1), '');
EXCEPTION WHEN insufficient_privilege THEN
  -- An administrator has withheld these views, which the client must not take for an outage.
  RETURN int8send((${s}.head(seen)).cluster_id) || int8send(0) || int8send(0);
END $$;
`;
}
