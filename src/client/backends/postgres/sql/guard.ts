/**
 * The functions that fence a user's transaction. It holds `guard_lock` in shared mode for each guarded key, and the
 * store refuses to delete such a key. `docs/internals/postgres.md` has the argument.
 */
import { PINNED_PLANS, type Schema } from "./schema.ts";

/** The SQLSTATEs that a guard raises in the user's transaction. */
export const GUARD_RAISED = {
  failed: "QR020",
  noTransaction: "QR021",
  otherCluster: "QR022",
  standby: "QR023",
} as const;
/** Only rolls back a subtransaction, and never reaches a client. */
const UNDO = "QR029";
/** A transaction-local setting. A later statement sees it only if both run in one transaction. */
export const TRANSACTION_MARK = "quorate.in_transaction";
/** What `guard` returns if it needs no confirmation. */
export const HELD = "held";
/** What `check_guards` returns. */
export const CHECKED = { held: 0, lost: 1, notGuardedHere: 2 } as const;

/** The rows of `held`, a list of "create revision:hex key". It is text, which every driver can bind. */
const HELD_KEYS = `(SELECT split_part(item, ':', 1)::bigint AS created, decode(split_part(item, ':', 2), 'hex') AS key
    FROM string_to_table(held, ' ') item) h`;

export function guardFunctions({ id: s, writeLock }: Schema): string {
  return `
-- Runs in the user's transaction, whose role needs only USAGE on the schema. Returns '${HELD}', or 'unknown' if the client
-- must ask the store.
CREATE OR REPLACE FUNCTION ${s}.guard(held text, cluster text, store_role text, idle_ms text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp ${PINNED_PLANS} AS $$
DECLARE
  isolation text := current_setting('transaction_isolation');
  found_cluster bigint;
  is_held bool;
BEGIN
  IF pg_is_in_recovery() THEN RAISE 'Quorate cannot guard on a standby' USING ERRCODE = '${GUARD_RAISED.standby}'; END IF;
  IF current_setting('${TRANSACTION_MARK}', true) IS DISTINCT FROM 'on' THEN
    RAISE 'Quorate cannot guard outside a transaction' USING ERRCODE = '${GUARD_RAISED.noTransaction}';
  END IF;
  PERFORM pg_advisory_xact_lock_shared(${s}.guard_lock(h.key, h.created)) FROM ${HELD_KEYS};
  -- Waits for a writer that has not seen these locks. Rolling a block back releases its locks, also those on tables.
  BEGIN
    PERFORM pg_advisory_xact_lock_shared(${writeLock});
    RAISE SQLSTATE '${UNDO}';
  EXCEPTION WHEN SQLSTATE '${UNDO}' THEN NULL;
  END;
  BEGIN
    SELECT cluster_id INTO found_cluster FROM ${s}.server_start WHERE started = pg_postmaster_start_time();
    -- In an old snapshot, a row is certainly current only if no transaction has tried to change it. A serializable read
    -- of the lease would conflict with renewals, so there the client's own deadline stands in for the expiry.
    SELECT bool_and(EXISTS (SELECT FROM ${s}.kv WHERE kv.key = h.key AND kv.create_revision = h.created
      AND (isolation IN ('read committed', 'read uncommitted') OR kv.xmax = '0'::xid)
      AND CASE WHEN isolation = 'serializable' THEN kv.lease <> 0
        ELSE coalesce((SELECT expires > clock_timestamp() FROM ${s}.lease WHERE id = kv.lease), false) END))
    INTO is_held FROM ${HELD_KEYS};
    RAISE SQLSTATE '${UNDO}';
  EXCEPTION WHEN SQLSTATE '${UNDO}' THEN NULL;
  END;
  IF found_cluster <> cluster::bigint THEN
    RAISE 'the lock belongs to another database' USING ERRCODE = '${GUARD_RAISED.otherCluster}';
  END IF;
  -- If the store may not terminate this backend, the server has to.
  IF session_user <> store_role THEN
    IF NOT EXISTS (SELECT FROM pg_roles store, pg_roles own WHERE store.rolname = store_role AND own.rolname = session_user
        AND (store.rolsuper OR NOT own.rolsuper
          AND (pg_has_role(store.oid, own.oid, 'USAGE') OR pg_has_role(store.oid, 'pg_signal_backend', 'USAGE'))))
      AND current_setting('idle_in_transaction_session_timeout')::interval NOT BETWEEN '1ms' AND (idle_ms || 'ms')::interval
    THEN
      PERFORM set_config('idle_in_transaction_session_timeout', idle_ms, true);
    END IF;
  END IF;
  RETURN CASE WHEN is_held AND found_cluster IS NOT NULL THEN '${HELD}' ELSE 'unknown' END;
END $$;

CREATE OR REPLACE FUNCTION ${s}.fail_guard() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RAISE 'a Quorate guard failed, so this transaction must roll back' USING ERRCODE = '${GUARD_RAISED.failed}';
END $$;

-- Checks the keys on the store's connection, after "guard". Advisory locks are local to a database, so seeing them also
-- shows that the user's transaction is in this one.
CREATE OR REPLACE FUNCTION ${s}.check_guards(held text, seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
BEGIN
  RETURN int8send(head.cluster_id) || int8send(0) || int4send(CASE
    WHEN EXISTS (SELECT FROM ${HELD_KEYS} WHERE NOT EXISTS (SELECT FROM ${s}.kv
      WHERE kv.key = h.key AND kv.create_revision = h.created
        AND (SELECT expires > clock_timestamp() FROM ${s}.lease WHERE id = kv.lease))) THEN ${CHECKED.lost}
    WHEN EXISTS (SELECT FROM ${HELD_KEYS} WHERE NOT ${s}.is_guarded(h.key, h.created)) THEN ${CHECKED.notGuardedHere}
    ELSE ${CHECKED.held} END);
END $$;

-- Terminates the backends that guard the keys. Returns the process ID of each, which is 0 for a prepared transaction,
-- and whether it was terminated.
CREATE OR REPLACE FUNCTION ${s}.end_guards(held text, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  response bytea := int8send((${s}.head(seen)).cluster_id) || int8send(0);
  backend int;
BEGIN
  FOR backend IN SELECT DISTINCT pid FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND mode = 'ShareLock'
    AND granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND (classid::bigint << 32 | objid::bigint) IN (SELECT ${s}.guard_lock(h.key, h.created) FROM ${HELD_KEYS})
  LOOP
    BEGIN
      CONTINUE WHEN NOT pg_terminate_backend(backend);
      response := response || int4send(coalesce(backend, 0)) || int4send((backend IS NOT NULL)::int);
    EXCEPTION WHEN insufficient_privilege THEN
      response := response || int4send(backend) || int4send(0);
    END;
  END LOOP;
  RETURN response;
END $$;
`;
}
