/** The one statement with which an idle client looks for work, and the defence against clients that have stopped. */
import { PINNED_PLANS, type Schema, USE_READ_COMMITTED } from "../schema.ts";

/** Half of a setting in ms, or null if it is off. */
function halfOf(setting: string): string {
  return `nullif(greatest(current_setting('${setting}')::interval, '0'), '0') / 2`;
}

export function idleFunctions({ id: s, channel }: Schema): string {
  return `
-- The revision may not be durable, so it is only a hint, and the header has none.
CREATE OR REPLACE FUNCTION ${s}.poll_body(seen bigint) RETURNS bytea LANGUAGE plpgsql ${PINNED_PLANS} AS $$
DECLARE
  head record := ${s}.head(seen);
  remaining interval := (SELECT min(expires) FROM ${s}.lease) - clock_timestamp();
BEGIN
  RETURN int8send(head.cluster_id) || int8send(0) || int8send(head.revision) || int8send(${s}.notifies()::int)
    || int8send(greatest(0, least(60000, ceil(1000 * extract(epoch FROM remaining))))::bigint);
END $$;

-- Waits for up to "wait_ms" until the inbox has other routes than the known ones. Each step is a transaction of its own,
-- so it sleeps without a lock, and keeps no snapshot for longer than a step.
CREATE OR REPLACE PROCEDURE ${s}.poll(known bytea, wait_ms int, step_ms int, seen bigint, INOUT response bytea)
LANGUAGE plpgsql AS $$
DECLARE
  last_step timestamptz := clock_timestamp() - step_ms * interval '1ms'
    + least(wait_ms * interval '1ms', ${halfOf("statement_timeout")}, ${halfOf("log_min_duration_statement")});
  routes bytea;
BEGIN
  LOOP
    ${USE_READ_COMMITTED}
    routes := ${s}.inbox_routes_body();
    EXIT WHEN routes <> known OR clock_timestamp() >= last_step;
    COMMIT;
    PERFORM pg_sleep(step_ms / 1000.0);
  END LOOP;
  response := ${s}.poll_body(seen) || int4send(length(routes)) || routes;
END $$;

-- Terminates the server processes that are blocked on a client of this store, which has stopped reading, and returns
-- their IDs. It matches only statements that never run in the application's transactions.
CREATE OR REPLACE FUNCTION ${s}.end_stalled_clients(stalled_ms bigint, seen bigint) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  response bytea := int8send((${s}.head(seen)).cluster_id) || int8send(0);
  stalled int;
BEGIN
  FOR stalled IN SELECT pid FROM pg_stat_activity
    WHERE datname = current_database() AND wait_event = 'ClientWrite'
      AND state_change < clock_timestamp() - stalled_ms * interval '1ms'
      AND (query = 'LISTEN ${channel}' OR replace(query, $id$${s}.$id$, '@')
        ~ '^(SELECT|CALL) @(read|changes|write|write_within|lease_state|read_inbox|read_inbox_tasks)[(]')
  LOOP
    BEGIN
      IF pg_terminate_backend(stalled) THEN response := response || int4send(stalled); END IF;
    EXCEPTION WHEN insufficient_privilege THEN
      CONTINUE;
    END;
  END LOOP;
  RETURN response;
EXCEPTION WHEN insufficient_privilege THEN
  RETURN response;
END $$;
`;
}
