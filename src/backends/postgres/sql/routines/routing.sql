-- Routed writes notify only the listeners with an interest in one of their keys, and send those the log rows.
--
--   commit (releases the write lock) -> find the recipients, commit (waits for the disk) -> notify them, commit
--
-- A listener commits its interests and then reads the log. A writer commits its keys and then reads the interests. So at
-- least one of them sees the other.

-- Only the owner of the functions can call it. "notifies" holds the setting, so a migration creates it.
CREATE OR REPLACE PROCEDURE @schema@.set_notify(enabled bool) LANGUAGE plpgsql AS $$
BEGIN
  IF enabled IS NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'set_notify: enabled is NULL: give true or false';
  END IF;
  EXECUTE $sql$CREATE OR REPLACE FUNCTION @schema@.notifies() RETURNS bool LANGUAGE sql STABLE RETURN $sql$ || enabled;
END $$;

-- Makes this session listen on a channel of its own, whose name stays in the server. Any role can use any channel, so the
-- name is the only protection.
CREATE OR REPLACE FUNCTION @schema@.open_channel() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  -- pg_stat_statements would show the nested LISTEN to monitoring roles.
  is_secret bool := current_setting('pg_stat_statements.track', true) IS DISTINCT FROM 'all'
    OR current_setting('pg_stat_statements.track_utility', true) = 'off';
  channel text := CASE WHEN is_secret THEN 'quorate_secret_' ELSE 'quorate_open_' END || replace(gen_random_uuid()::text, '-', '');
BEGIN
  PERFORM set_config('quorate.channel', channel, false);
  EXECUTE format('LISTEN %I', channel);
END $$;

-- Replaces the interests of this session's listener that have one of the prefixes in "replaced".
CREATE OR REPLACE PROCEDURE @schema@.set_interests(id bigint, is_first bool, replaced bytea[], prefixes bytea[],
  starts bytea[], ends bytea[], needles bytea[], INOUT is_secret bool) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  PERFORM set_config('synchronous_commit', 'off', true);
  IF is_first THEN PERFORM @schema@.open_channel(); END IF;
  DELETE FROM @schema@.interest WHERE listener = id AND prefix = ANY (replaced);
  INSERT INTO @schema@.interest SELECT id, current_setting('quorate.channel'), * FROM unnest(prefixes, starts, ends, needles);
  -- The session keeps this lock, which shows that it is alive. A rollback would not release it, so it comes last.
  IF is_first THEN PERFORM pg_advisory_lock(id); END IF;
  is_secret := starts_with(current_setting('quorate.channel'), 'quorate_secret_');
END $$;

-- Whether a role can read the names of the channels although it may not write keys. It could forge a notification.
CREATE OR REPLACE FUNCTION @schema@.has_mere_readers() RETURNS bool LANGUAGE plpgsql STABLE SET jit = off AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_roles r WHERE has_any_column_privilege(r.oid, $name$@schema@.interest$name$::regclass, 'SELECT')
    AND has_schema_privilege(r.oid, $name$@schema@$name$::regnamespace, 'USAGE')
    AND NOT has_table_privilege(r.oid, $name$@schema@.kv$name$::regclass, 'INSERT')
    AND (rolcanlogin OR EXISTS (SELECT FROM pg_auth_members m WHERE m.roleid = r.oid
      AND NOT has_table_privilege(m.member, $name$@schema@.kv$name$::regclass, 'INSERT'))));
EXCEPTION WHEN insufficient_privilege THEN
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION @schema@.drop_dead_interests() RETURNS void LANGUAGE plpgsql @pinned_plans@ AS $$
BEGIN
  DELETE FROM @schema@.interest WHERE listener = ANY (ARRAY(
    SELECT listener FROM (SELECT DISTINCT listener FROM @schema@.interest OFFSET 0) known
    WHERE pg_try_advisory_xact_lock(listener)));
END $$;

-- Deletes the interests of the sessions that have ended, and returns "has_mere_readers". A listener must not call it,
-- because it would get its own lock.
CREATE OR REPLACE PROCEDURE @schema@.check_interests(seen bigint, INOUT response bytea) LANGUAGE plpgsql AS $$
BEGIN
  @use_read_committed@;
  PERFORM set_config('synchronous_commit', 'off', true), @schema@.drop_dead_interests();
  response := int8send((@schema@.head(seen)).cluster_id) || int8send(0) || int8send(@schema@.has_mere_readers()::int);
END $$;

-- The writer's own listener gets its payloads in the response: their length, and then the payloads with spaces between.
-- A payload is a mark, and then base64: "=" for a durable log row, "~" for one that a failover may still lose, because a
-- procedure does not notice a cancelled wait for a standby, and "?" for only the prefix of a row.
CREATE OR REPLACE FUNCTION @schema@.find_recipients(own bigint, written bigint, OUT channels text[], OUT payloads text[],
  OUT own_payloads bytea)
LANGUAGE plpgsql STABLE @pinned_plans@ AS $$
DECLARE
  matched record;
  payload text;
  kept text := '';
BEGIN
  FOR matched IN SELECT l.prefix, l.events, i.listener, i.channel FROM @schema@.log l,
    LATERAL (SELECT DISTINCT listener, channel FROM @schema@.interest WHERE prefix = ANY (ARRAY[l.prefix, ''])
      -- A long row matches every interest in its prefix. The substring is the key of the first event.
      AND CASE WHEN length(events) > 65536 THEN true
        WHEN event_count = 1 AND NOT substr(events, 45, get_byte(events, 6) << 8 | get_byte(events, 7)) BETWEEN start AND range_end
          THEN false
        ELSE position(needle IN events) > 0 END) i
    WHERE l.revision = find_recipients.written
  LOOP
    -- A notification holds less than 8,000 bytes.
    payload := CASE WHEN length(matched.events) > 5000 OR NOT starts_with(matched.channel, 'quorate_secret_')
      THEN '?' || encode(matched.prefix, 'base64')
      WHEN current_setting('synchronous_standby_names') = '' THEN '=' || encode(matched.events, 'base64')
      ELSE '~' || encode(matched.events, 'base64') END;
    IF matched.listener = own THEN
      kept := kept || ' ' || payload;
    ELSE
      channels := channels || matched.channel;
      payloads := payloads || payload;
    END IF;
  END LOOP;
  own_payloads := int4send(length(kept)) || convert_to(kept, 'SQL_ASCII');
END $$;

CREATE OR REPLACE FUNCTION @schema@.notify_recipients(channels text[], payloads text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF NOT @schema@.notifies() THEN RETURN; END IF;
  FOR i IN 1 .. cardinality(channels) LOOP
    ignored := pg_notify(channels[i], payloads[i]);
  END LOOP;
END $$;
