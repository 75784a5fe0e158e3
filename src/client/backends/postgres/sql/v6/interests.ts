/**
 * The registrations of listeners, and the switch between routing and broadcasts.
 *
 * A client that cannot register, as one of 0.9, calls `poll` at least every 30 s with a null `response`. That turns routing
 * off for all writers for a minute.
 */
import { PINNED_PLANS, type Schema, USE_READ_COMMITTED } from "../schema.ts";
import { idleFunctions } from "../v3/idle.ts";

/** The last byte of a response of `poll`, if the client has asked for it. */
export const ROUTING = { suspended: 1, on: 2 } as const;
/** Begins the name of a channel that may carry values. */
export const SECRET_CHANNEL = "quorate_secret_";
const BROADCAST_SECONDS = 60;
/** Fewer seconds of broadcasts are extended. */
const MIN_BROADCAST_SECONDS = 50;
const NOW = "date_part('epoch', clock_timestamp())::bigint";

const untilOf = (s: string): string => `$name$${s}.broadcast_until$name$::regclass`;

/** Returns a condition that holds while a client may depend on broadcasts. */
export function isBroadcasting(s: string): string {
  return `pg_sequence_last_value(${untilOf(s)}) > ${NOW}`;
}

export function interestSql(schema: Schema): string {
  const { id: s } = schema;
  const [table, until] = [`$name$${s}.interest$name$::regclass`, untilOf(s)];
  const [poll = "", endStalled = ""] = idleFunctions(schema)
    .split(/(?<=END \$\$;\n)/)
    .slice(1);
  const mayRoute = [
    ...["SELECT", "INSERT", "DELETE"].map((privilege) => `has_table_privilege(${table}, '${privilege}')`),
    `has_function_privilege($name$${s}.write_routed$name$::regproc, 'EXECUTE')`,
    `has_sequence_privilege(${until}, 'SELECT')`,
  ].join("\n    AND ");
  const routedPoll = poll
    .replace("  routes bytea;\nBEGIN\n", () => {
      return `  routes bytea;
  may_route bool := response IS NOT NULL AND ${mayRoute};
BEGIN
  IF NOT may_route AND has_sequence_privilege(${until}, 'UPDATE') AND has_sequence_privilege(${until}, 'SELECT')
    AND current_setting('transaction_read_only') = 'off'
  THEN
    PERFORM setval(${until}, ${NOW} + ${BROADCAST_SECONDS})
    WHERE coalesce(pg_sequence_last_value(${until}), 0) < ${NOW} + ${MIN_BROADCAST_SECONDS};
  END IF;
`;
    })
    .replace("END $$;", () => {
      return `  IF may_route THEN
    response := response || set_byte('\\x00', 0, CASE WHEN ${isBroadcasting(s)} THEN ${ROUTING.suspended} ELSE ${ROUTING.on} END);
  END IF;
END $$;`;
    });
  return `
-- A listener wants the log rows of a prefix that have a key from "start" to "range_end", and contain "needle".
-- The empty prefix stands for all. Unlogged, because no listener outlives a crash or a promotion.
CREATE UNLOGGED TABLE ${s}.interest (
  listener bigint NOT NULL,
  channel text NOT NULL,
  prefix bytea NOT NULL,
  start bytea NOT NULL,
  range_end bytea NOT NULL,
  needle bytea NOT NULL
);
CREATE INDEX ON ${s}.interest (prefix);
CREATE INDEX ON ${s}.interest (listener);

-- In Unix seconds. The clients that are running now have yet to set it.
CREATE SEQUENCE ${s}.broadcast_until MINVALUE 0;
DO $$ BEGIN
  PERFORM setval(${until}, ${NOW} + ${BROADCAST_SECONDS}) WHERE EXISTS (SELECT FROM ${s}.server_start);
END $$;

-- Makes this session listen on a channel of its own, whose name stays in the server. Any role can use any channel, so the
-- name is the only protection.
CREATE FUNCTION ${s}.open_channel() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  -- pg_stat_statements would show the nested LISTEN to monitoring roles.
  is_secret bool := current_setting('pg_stat_statements.track', true) IS DISTINCT FROM 'all'
    OR current_setting('pg_stat_statements.track_utility', true) = 'off';
  channel text := CASE WHEN is_secret THEN '${SECRET_CHANNEL}' ELSE 'quorate_open_' END || replace(gen_random_uuid()::text, '-', '');
BEGIN
  PERFORM set_config('quorate.channel', channel, false);
  EXECUTE format('LISTEN %I', channel);
END $$;

-- Replaces the interests of this session's listener that have one of the prefixes in "replaced".
CREATE PROCEDURE ${s}.set_interests(id bigint, is_first bool, replaced bytea[], prefixes bytea[], starts bytea[], ends bytea[],
  needles bytea[], INOUT is_secret bool) LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  PERFORM set_config('synchronous_commit', 'off', true);
  IF is_first THEN PERFORM ${s}.open_channel(); END IF;
  DELETE FROM ${s}.interest WHERE listener = id AND prefix = ANY (replaced);
  INSERT INTO ${s}.interest SELECT id, current_setting('quorate.channel'), * FROM unnest(prefixes, starts, ends, needles);
  -- The session keeps this lock, which shows that it is alive. A rollback would not release it, so it comes last.
  IF is_first THEN PERFORM pg_advisory_lock(id); END IF;
  is_secret := starts_with(current_setting('quorate.channel'), '${SECRET_CHANNEL}');
END $$;

-- Whether a role can read the names of the channels although it may not write keys. It could forge a notification.
CREATE FUNCTION ${s}.has_mere_readers() RETURNS bool LANGUAGE plpgsql STABLE SET jit = off AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_roles r WHERE has_any_column_privilege(r.oid, ${table}, 'SELECT')
    AND has_schema_privilege(r.oid, $name$${s}$name$::regnamespace, 'USAGE')
    AND NOT has_table_privilege(r.oid, $name$${s}.kv$name$::regclass, 'INSERT')
    AND (rolcanlogin OR EXISTS (SELECT FROM pg_auth_members m WHERE m.roleid = r.oid
      AND NOT has_table_privilege(m.member, $name$${s}.kv$name$::regclass, 'INSERT'))));
EXCEPTION WHEN insufficient_privilege THEN
  RETURN true;
END $$;

CREATE FUNCTION ${s}.drop_dead_interests() RETURNS void LANGUAGE plpgsql ${PINNED_PLANS} AS $$
BEGIN
  DELETE FROM ${s}.interest WHERE listener = ANY (ARRAY(
    SELECT listener FROM (SELECT DISTINCT listener FROM ${s}.interest OFFSET 0) known WHERE pg_try_advisory_xact_lock(listener)));
END $$;

-- Deletes the interests of the sessions that have ended, and returns "has_mere_readers". A listener must not call it,
-- because it would get its own lock.
CREATE PROCEDURE ${s}.check_interests(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  ${USE_READ_COMMITTED}
  PERFORM set_config('synchronous_commit', 'off', true), ${s}.drop_dead_interests();
  response := int8send((${s}.head(seen)).cluster_id) || int8send(0) || int8send(${s}.has_mere_readers()::int);
END $$;
${routedPoll}${endStalled.replace("|write_within|", "|write_within|write_routed|write_flat|set_interests|")}`;
}
