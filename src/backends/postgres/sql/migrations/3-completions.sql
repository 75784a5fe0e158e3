-- One row for each committed completion, until its key has left "kv". No key is used twice, so inserts never wait.
CREATE TABLE @schema@.completion (digest bytea PRIMARY KEY, key bytea NOT NULL) WITH (vacuum_truncate = false);

-- See "header". Its value means nothing. It must stay logged.
CREATE SEQUENCE @schema@.flush MINVALUE 0;

-- The switch for NOTIFY, which the planner inlines. It holds the setting of "set_notify", so no upgrade replaces it.
CREATE FUNCTION @schema@.notifies() RETURNS bool LANGUAGE sql STABLE RETURN true;

-- A view calls functions with its reader's privileges.
GRANT EXECUTE ON FUNCTION
  @schema@.inspect_text,
  @schema@.inspect_json,
  @schema@.inspect_fields,
  @schema@.inspect_bytes,
  @schema@.inspect_number,
  @schema@.inspect_encode,
  @schema@.inspect_decode,
  @schema@.inspect_chunks,
  @schema@.inspect_record
TO PUBLIC;
