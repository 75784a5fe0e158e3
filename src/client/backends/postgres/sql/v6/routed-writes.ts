/**
 * Writes that notify only the listeners with an interest in one of their keys, and send those the log rows.
 *
 *     commit (releases the write lock) ─▶ find the recipients, commit (waits for the disk) ─▶ notify them, commit
 *
 * A listener commits its interests and then reads the log. A writer commits its keys and then reads the interests. So at
 * least one of them sees the other.
 */
import { PINNED_PLANS, RAISED, type Schema, USE_READ_COMMITTED } from "../schema.ts";
import { ARGUMENTS, PARAMETERS } from "../transactions.ts";
import { handoffAnnouncements } from "../v4/announcements.ts";
import { isBroadcasting, SECRET_CHANNEL } from "./interests.ts";

/** The first character of a payload. Base64 follows. */
export const PAYLOAD = {
  /** A log row that is durable. */
  durable: "=",
  /** A log row that a failover may still lose, because a procedure does not notice a cancelled wait for a standby. */
  unconfirmed: "~",
  /** Only the prefix of a log row. */
  prefix: "?",
} as const;
/** A notification holds less than 8,000 bytes. */
const MAX_CARRIED_BYTES = 5_000;
/** A longer row matches every interest in its prefix. */
const MAX_SEARCHED_BYTES = 65_536;
/** The key of the first event in a log row. */
const FIRST_KEY = "substr(events, 45, get_byte(events, 6) << 8 | get_byte(events, 7))";

/** @param result the rest of the response */
function commitAndNotify(s: string, clusterId: string, revision: string, result: string): string {
  return `COMMIT;
  recipients := ${s}.find_recipients(own, ${revision});
  response := ${s}.header(${clusterId}, ${revision}, seen) || recipients.own_payloads || ${result};
  IF recipients.channels IS NULL THEN RETURN; END IF;
  -- NOTIFY keeps a lock of the whole server until its commit ends, so that commit must not be the one that waits.
  COMMIT;
  ignored := ${s}.notify_recipients(recipients.channels, recipients.payloads);`;
}

export function routedWrites(schema: Schema): string {
  const { id: s, writeLock } = schema;
  const appendLog = handoffAnnouncements(schema).replace(
    "  IF cardinality(prefixes) <=",
    "  IF current_setting('quorate.is_routed', true) = 'on' THEN RETURN; END IF;\n$&",
  );
  const encoded = `${s}.encode_kv(key, create_revision, mod_revision, version, lease, value)`;
  const giveUp = "response := int8send(cluster_id) || int8send(0); RETURN;";
  return `${appendLog}
-- The writer's own listener gets its payloads in the response: their length, and then the payloads with spaces between.
CREATE FUNCTION ${s}.find_recipients(own bigint, written bigint, OUT channels text[], OUT payloads text[], OUT own_payloads bytea)
LANGUAGE plpgsql STABLE ${PINNED_PLANS} AS $$
DECLARE
  matched record;
  payload text;
  kept text := '';
BEGIN
  FOR matched IN SELECT l.prefix, l.events, i.listener, i.channel FROM ${s}.log l,
    LATERAL (SELECT DISTINCT listener, channel FROM ${s}.interest WHERE prefix = ANY (ARRAY[l.prefix, ''])
      AND CASE WHEN length(events) > ${MAX_SEARCHED_BYTES} THEN true
        WHEN event_count = 1 AND NOT ${FIRST_KEY} BETWEEN start AND range_end THEN false
        ELSE position(needle IN events) > 0 END) i
    WHERE l.revision = find_recipients.written
  LOOP
    payload := CASE WHEN length(matched.events) > ${MAX_CARRIED_BYTES} OR NOT starts_with(matched.channel, '${SECRET_CHANNEL}')
      THEN '${PAYLOAD.prefix}' || encode(matched.prefix, 'base64')
      WHEN current_setting('synchronous_standby_names') = '' THEN '${PAYLOAD.durable}' || encode(matched.events, 'base64')
      ELSE '${PAYLOAD.unconfirmed}' || encode(matched.events, 'base64') END;
    IF matched.listener = own THEN
      kept := kept || ' ' || payload;
    ELSE
      channels := channels || matched.channel;
      payloads := payloads || payload;
    END IF;
  END LOOP;
  own_payloads := int4send(length(kept)) || convert_to(kept, 'SQL_ASCII');
END $$;

CREATE FUNCTION ${s}.notify_recipients(channels text[], payloads text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF NOT ${s}.notifies() THEN RETURN; END IF;
  FOR i IN 1 .. cardinality(channels) LOOP
    ignored := pg_notify(channels[i], payloads[i]);
  END LOOP;
END $$;

-- Like "write". While a client depends on broadcasts, it has no effect and reports the revision 0.
CREATE PROCEDURE ${s}.write_routed(own bigint, ${PARAMETERS}, INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  applied record;
  recipients record;
  ignored text;
BEGIN
  IF ${isBroadcasting(s)} THEN
    response := int8send((${s}.head(seen)).cluster_id) || int8send(0);
    RETURN;
  END IF;
  ${USE_READ_COMMITTED}
  ignored := set_config('synchronous_commit', 'off', true) || set_config('quorate.is_routed', 'on', true);
  applied := ${s}.apply(${ARGUMENTS});
  -- Without a change, the revision is that of another write.
  IF pg_current_xact_id_if_assigned() IS NULL THEN
    COMMIT;
    response := ${s}.header(applied.cluster_id, applied.revision, seen) || int4send(0) || applied.result;
    RETURN;
  END IF;
  ${commitAndNotify(s, "applied.cluster_id", "applied.revision", "applied.result")}
END $$;

-- Like "write_small", but routed, and it also reads and deletes single keys (store/flat-write.ts). It has no effect and
-- reports the revision 0 unless all comparisons hold, no deleted key is guarded, and "write_routed" would write.
-- "expected" has a create revision, a negated modification revision, or 0 for an absent key, and "present" has a true for
-- each that is not 0. The keys from "starts" to "ends" must be older than "bounds". "positions" numbers the puts, and
-- then the deletions, as in the request.
CREATE PROCEDURE ${s}.write_flat(own bigint, compared bytea[], expected bigint[], present bool[], starts bytea[], ends bytea[],
  bounds bigint[], reads bytea[], deletions bytea[], keys bytea[], vals bytea[], leases bigint[], positions int[], seen bigint,
  INOUT response bytea) LANGUAGE plpgsql AS $$
DECLARE
  cluster_id bigint;
  latest bigint;
  holds bool;
  found_kv bytea;
  deleted int[];
  result bytea := '';
  recipients record;
  ignored text;
BEGIN
  ${USE_READ_COMMITTED}
  ignored := set_config('synchronous_commit', 'off', true) || set_config('lock_timeout', '4s', true)
    || set_config('plan_cache_mode', 'force_generic_plan', true) || set_config('enable_seqscan', 'off', true)
    || set_config('enable_bitmapscan', 'off', true) || set_config('jit', 'off', true);
  IF NOT pg_try_advisory_xact_lock(${writeLock}) THEN PERFORM pg_advisory_xact_lock(${writeLock}); END IF;
  SELECT s.cluster_id, (SELECT l.revision FROM ${s}.log l ORDER BY l.revision DESC LIMIT 1),
    present = ARRAY(SELECT expected[array_position(compared, key)] IN (create_revision, -mod_revision)
      FROM ${s}.kv WHERE key = ANY (compared))
    AND leases <@ (ARRAY(SELECT id FROM ${s}.lease WHERE id = ANY (leases)) || 0::bigint)
    AND (${isBroadcasting(s)}) IS NOT TRUE
  INTO cluster_id, latest, holds
  FROM ${s}.server_start s WHERE s.started = pg_postmaster_start_time() AND s.file = pg_relation_filepath(s.tableoid);
  IF NOT FOUND OR latest < seen THEN
    RAISE 'the server has restarted or was replaced' USING ERRCODE = '${RAISED.needsRecovery}';
  END IF;
  IF holds IS NOT TRUE THEN ${giveUp} END IF;
  FOR i IN 1 .. cardinality(starts) LOOP
    PERFORM FROM ${s}.kv WHERE key >= starts[i] AND key < ends[i] AND mod_revision >= bounds[i] LIMIT 1;
    IF FOUND THEN ${giveUp} END IF;
  END LOOP;
  FOR i IN 1 .. cardinality(reads) LOOP
    SELECT ${encoded} INTO found_kv FROM ${s}.kv WHERE key = reads[i];
    result := result || coalesce('\\x01' || found_kv, '\\x00');
  END LOOP;
  latest := latest + 1;
  IF cardinality(deletions) > 0 THEN
    WITH gone AS (DELETE FROM ${s}.kv WHERE key = ANY (deletions)
      RETURNING positions[cardinality(keys) + array_position(deletions, key)] AS place, *),
    logged AS (INSERT INTO ${s}.log (revision, event_count, prefix, part, events)
      SELECT latest, 1, ${s}.log_prefix(key), place, int8send(place::bigint << 32 | length(key)) || '\\x${"00".repeat(12)}'::bytea
        || int8send(latest) || '\\x${"00".repeat(16)}'::bytea || key || ${encoded} FROM gone)
    SELECT ARRAY(SELECT CASE WHEN lease <> 0 AND ${s}.is_guarded(key, create_revision) THEN -1 ELSE place END FROM gone)
    INTO deleted;
    IF -1 = ANY (deleted) THEN ROLLBACK; ${giveUp} END IF;
    result := result || substring(array_send(deleted) FROM 21);
  END IF;
  -- The subquery has the statement's snapshot, so it finds the previous version.
  WITH put AS (
    INSERT INTO ${s}.kv SELECT unnest(keys), latest, latest, 1, unnest(leases), unnest(vals)
    ON CONFLICT (key) DO UPDATE
    SET mod_revision = excluded.mod_revision, version = kv.version + 1, lease = excluded.lease, value = excluded.value
    RETURNING positions[array_position(keys, key)] AS place, *)
  INSERT INTO ${s}.log (revision, event_count, prefix, part, events)
  SELECT latest, 1, ${s}.log_prefix(key), place, int4send(place) || ${encoded}
    || coalesce((SELECT ${encoded} FROM ${s}.kv WHERE kv.key = put.key AND put.version > 1), '')
  FROM put;
  ${commitAndNotify(s, "cluster_id", "latest", "result")}
END $$;
`;
}
