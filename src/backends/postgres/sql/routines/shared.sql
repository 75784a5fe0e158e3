-- What all operations share. The SQLSTATEs are listed in ../schema.ts. Results are assigned to "ignored" because PERFORM
-- starts the executor, which an assignment avoids.

-- Repeats two columns of "meta", for a copy of the schema that has no rows.
CREATE OR REPLACE FUNCTION @schema@.versions(OUT version int, OUT oldest_client int)
LANGUAGE sql AS 'SELECT @version@, 1';

CREATE OR REPLACE FUNCTION @schema@.encode_kv(key bytea, created bigint, modified bigint, version bigint, lease bigint,
  value bytea)
RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN int4send(length(key)) || int4send(length(value)) || int8send(created) || int8send(modified)
  || int8send(version) || int8send(lease) || key || value;

-- Groups the keys that are usually watched together: up to the first character after "//", or else 8 bytes.
CREATE OR REPLACE FUNCTION @schema@.log_prefix(key bytea) RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN substring(key FOR least(200, coalesce(nullif(position('//'::bytea IN key), 0) + 2, 8)));

CREATE OR REPLACE FUNCTION @schema@.may_contain(prefix bytea, key bytea, range_end bytea) RETURNS bool LANGUAGE sql IMMUTABLE
RETURN prefix < range_end AND prefix >= substring(key FOR length(prefix));

-- Returns the cluster ID and the revision. "seen" is the highest revision that the client knows to be durable.
-- The first caller on a connection decides the plan for all others, and not every caller pins its plans.
CREATE OR REPLACE FUNCTION @schema@.head(seen bigint, OUT cluster_id bigint, OUT revision bigint)
LANGUAGE plpgsql STABLE SET enable_seqscan = off AS $$
BEGIN
  SELECT s.cluster_id, (SELECT l.revision FROM @schema@.log l ORDER BY l.revision DESC LIMIT 1) INTO cluster_id, revision
  FROM @schema@.server_start s WHERE s.started = pg_postmaster_start_time() AND s.file = pg_relation_filepath(s.tableoid);
  IF NOT FOUND OR revision < seen THEN
    RAISE 'the server has restarted or was replaced' USING ERRCODE = 'QR001';
  END IF;
END $$;

-- Makes this transaction's commit wait for the disk and for synchronous standbys, whatever the session's setting.
CREATE OR REPLACE FUNCTION @schema@.commit_durably() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('synchronous_commit') IN ('off', 'local', 'remote_write') THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;
  -- Only a warning tells the client that the wait for a standby was cancelled.
  IF current_setting('client_min_messages') = 'error' THEN
    PERFORM set_config('client_min_messages', 'warning', true);
  END IF;
END $$;

-- Begins every response. A revision is visible before it is durable, so a client may learn of a new one only after a flush.
-- A commit waits for the disk and for standbys only if its transaction has an ID and has written WAL. Unlike nextval,
-- setval always does both. It blocks no other caller, and leaves no dead row.
CREATE OR REPLACE FUNCTION @schema@.header(cluster_id bigint, revision bigint, seen bigint)
RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF revision > seen THEN
    -- The usual settings. Each expression and call is initialized again in every transaction, so this path has few.
    IF current_setting('synchronous_commit') = 'on' AND current_setting('client_min_messages') <> 'error'
      AND has_sequence_privilege($name$@schema@.flush$name$::regclass, 'UPDATE')
      AND current_setting('transaction_read_only') = 'off'
    THEN
      RETURN int8send(cluster_id) || int8send(setval($name$@schema@.flush$name$::regclass, revision));
    END IF;
    ignored := @schema@.commit_durably();
    IF has_sequence_privilege($name$@schema@.flush$name$::regclass, 'UPDATE')
      AND current_setting('transaction_read_only') = 'off' THEN
      ignored := setval($name$@schema@.flush$name$::regclass, 1);
    ELSE
      BEGIN
        ignored := pg_logical_emit_message(true, 'quorate', '');
      EXCEPTION WHEN insufficient_privilege THEN
        -- Earlier clients would take the original SQLSTATE to mean that their write had no effect.
        RAISE 'cannot wait for the disk: this needs UPDATE on the sequence %, and a read-write transaction',
          $name$@schema@.flush$name$::regclass USING ERRCODE = 'QF001';
      END;
    END IF;
  END IF;
  RETURN int8send(cluster_id) || int8send(revision);
END $$;

-- The advisory lock that a user's transaction holds in shared mode while it guards one holder's key.
CREATE OR REPLACE FUNCTION @schema@.guard_lock(key bytea, created bigint) RETURNS bigint LANGUAGE sql IMMUTABLE
RETURN hashtextextended(encode(key, 'hex') COLLATE "C", @write_lock@ # created);

-- Call it with the write lock. A guard takes its lock, waits for the write lock to be free, and only then checks its key.
CREATE OR REPLACE FUNCTION @schema@.is_guarded(key bytea, created bigint) RETURNS bool LANGUAGE sql VOLATILE
RETURN CASE WHEN pg_try_advisory_lock(@schema@.guard_lock(key, created))
  THEN NOT pg_advisory_unlock(@schema@.guard_lock(key, created)) ELSE true END;
