/** The functions for leases. Expiry follows the server's clock, and any client carries it out. */
import { PINNED_PLANS, RAISED, type Schema, USE_READ_COMMITTED } from "./schema.ts";

/** One call of `expire_leases` holds the write lock for at most this many leases, and stops after this many keys. */
export const MAX_EXPIRED_LEASES = 64;
export const MAX_EXPIRED_KEYS = 2_000;

export function leaseFunctions({ id: s, writeLock }: Schema): string {
  // Lease responses carry no revision, so they need not wait for other clients' writes to be flushed.
  const header = `int8send(head.cluster_id) || int8send(0)`;
  return `
CREATE FUNCTION ${s}.grant_lease(lease_id bigint, ttl bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  head record := ${s}.head(seen);
BEGIN
  INSERT INTO ${s}.lease VALUES (lease_id, ttl, clock_timestamp() + ttl * interval '1s') ON CONFLICT DO NOTHING;
  IF NOT FOUND THEN RAISE 'lease exists' USING ERRCODE = '${RAISED.leaseExists}'; END IF;
  PERFORM ${s}.commit_durably();
  RETURN ${header};
END $$;

CREATE FUNCTION ${s}.renew_lease(lease_id bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  ttl bigint;
BEGIN
  UPDATE ${s}.lease SET expires = greatest(expires, clock_timestamp() + ttl_seconds * interval '1s')
  WHERE id = lease_id AND expires > clock_timestamp() RETURNING ttl_seconds INTO ttl;
  PERFORM ${s}.commit_durably();
  RETURN ${header} || int8send(coalesce(ttl, 0));
END $$;

CREATE FUNCTION ${s}.lease_state(lease_id bigint, with_keys bool, seen bigint) RETURNS bytea
LANGUAGE plpgsql STABLE ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
BEGIN
  RETURN ${s}.header(head.cluster_id, head.revision, seen) || coalesce(
    (SELECT int8send(ttl_seconds) || int8send(greatest(0, floor(extract(epoch FROM expires - clock_timestamp())))::bigint)
       || coalesce((SELECT string_agg(int4send(length(key)) || key, '' ORDER BY key) FROM ${s}.kv
                    WHERE with_keys AND kv.lease = lease_id AND kv.lease <> 0), '')
     FROM ${s}.lease WHERE id = lease_id), '');
END $$;

-- Deletes a lease and its keys, and counts the keys. If users' transactions guard some of them, it only lists those.
CREATE FUNCTION ${s}.delete_lease(lease_id bigint, OUT key_count int, OUT guarded text) LANGUAGE plpgsql AS $$
DECLARE
  next bigint;
  prefixes bytea[];
  events bytea[];
BEGIN
  PERFORM pg_advisory_xact_lock(${writeLock});
  SELECT string_agg(create_revision || ':' || encode(key, 'hex'), ' ') FILTER (WHERE ${s}.is_guarded(key, create_revision))
  INTO guarded FROM ${s}.kv WHERE lease = lease_id AND lease <> 0;
  IF guarded IS NOT NULL THEN RETURN; END IF;
  next := (${s}.head(0)).revision + 1;
  DELETE FROM ${s}.lease WHERE id = lease_id;
  WITH deleted AS (DELETE FROM ${s}.kv WHERE lease = lease_id AND lease <> 0 RETURNING *)
  SELECT array_agg(${s}.log_prefix(key)), array_agg(int4send(0) || ${s}.encode_kv(key, 0, next, 0, 0, '')
    || ${s}.encode_kv(key, create_revision, mod_revision, version, lease, value))
  INTO prefixes, events FROM deleted;
  IF events IS NOT NULL THEN PERFORM ${s}.append_log(next, prefixes, events); END IF;
  key_count := coalesce(cardinality(events), 0);
END $$;

CREATE FUNCTION ${s}.revoke(lease_id bigint, seen bigint) RETURNS bigint
LANGUAGE plpgsql ${PINNED_PLANS} SET lock_timeout = '4s' AS $$
DECLARE
  head record := ${s}.head(seen);
  guarded text;
BEGIN
  -- The row comes before the write lock, because a renewal keeps it locked while its commit waits for the disk.
  PERFORM FROM ${s}.lease WHERE id = lease_id FOR UPDATE;
  IF NOT FOUND THEN RAISE 'lease not found' USING ERRCODE = '${RAISED.leaseNotFound}'; END IF;
  SELECT d.guarded INTO guarded FROM ${s}.delete_lease(lease_id) d;
  IF guarded IS NOT NULL THEN RAISE 'guarded' USING ERRCODE = '${RAISED.guarded}', DETAIL = guarded; END IF;
  RETURN head.cluster_id;
END $$;

CREATE PROCEDURE ${s}.revoke_lease(lease_id bigint, seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  PERFORM set_config('synchronous_commit', 'off', true);
  response := int8send(${s}.revoke(lease_id, seen)) || int8send(0);
  COMMIT;
  PERFORM ${s}.header(0, 1, 0);
END $$;

-- Returns the time until it should be called again, in ms. For each guarded lease, the time since its expiry and its
-- guarded keys follow.
CREATE FUNCTION ${s}.expire(seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} SET lock_timeout = '4s' AS $$
DECLARE
  head record := ${s}.head(seen);
  checked timestamptz := clock_timestamp();
  expired record;
  deleted record;
  guarded bytea := '';
  leases int := 0;
  keys int := 0;
BEGIN
  FOR expired IN SELECT id, expires FROM ${s}.lease WHERE expires <= checked ORDER BY expires FOR UPDATE SKIP LOCKED LOOP
    deleted := ${s}.delete_lease(expired.id);
    IF deleted.guarded IS NOT NULL THEN
      guarded := guarded || int8send(floor(1000 * extract(epoch FROM checked - expired.expires))::bigint)
        || int4send(length(deleted.guarded)) || convert_to(deleted.guarded, 'SQL_ASCII');
      CONTINUE;
    END IF;
    leases := leases + 1;
    keys := keys + deleted.key_count;
    IF leases >= ${MAX_EXPIRED_LEASES} OR keys >= ${MAX_EXPIRED_KEYS} THEN
      RETURN ${header} || int8send(0) || guarded;
    END IF;
  END LOOP;
  RETURN ${header} || int8send(least(60000, 1 + ceil(1000 * extract(epoch FROM
    (SELECT min(expires) FROM ${s}.lease WHERE expires > checked) - checked)))::bigint) || guarded;
END $$;

-- Nothing waits for this commit. A client that reads its revision flushes it.
CREATE PROCEDURE ${s}.expire_leases(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  PERFORM set_config('synchronous_commit', 'off', true);
  response := ${s}.expire(seen);
END $$;
`;
}
