-- The functions with which the views decode keys and values. None raises an error for any bytes. JSON that is nested too
-- deeply raises program_limit_exceeded. A view calls functions with its reader's privileges, so those that it uses read no
-- table, and everybody may execute them.

CREATE OR REPLACE FUNCTION @schema@.inspect_text(bytes bytea) RETURNS text LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  RETURN convert_from(bytes, 'UTF8');
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN RETURN encode(bytes, 'escape');
END $$;

-- Decodes a user's value. jsonb cannot hold NUL or a lone surrogate, and JSON.stringify escapes no other surrogate.
CREATE OR REPLACE FUNCTION @schema@.inspect_json(bytes bytea) RETURNS jsonb LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  source text;
BEGIN
  source := convert_from(bytes, 'UTF8');
  IF strpos(source, E'\\u') = 0 THEN RETURN source::jsonb; END IF;
  RETURN regexp_replace(replace(source, E'\\\\', E'\\u005c'),
    E'\\\\u(?:0000|d[89a-f][0-9a-f]{2})', E'\\\\ufffd', 'g')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN RETURN NULL;
END $$;

-- Decodes Quorate's own JSON in any database encoding. decode(..., 'escape') gives the exact bytes of each string.
-- Meanwhile chr(1) stands for a backslash in a string, and chr(2) for one that begins another JSON escape.
-- encode(..., 'escape') doubles each backslash and writes other than ASCII bytes in octal, so this restores JSON's own
-- escapes, and quotes the octal ones. A lone surrogate becomes U+FFFD, which is 357 277 275 in octal.
CREATE OR REPLACE FUNCTION @schema@.inspect_fields(bytes bytea) RETURNS jsonb LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  source text := encode(bytes, 'escape');
BEGIN
  IF strpos(source, chr(92)) = 0 THEN RETURN source::jsonb; END IF;
  IF strpos(source, chr(1)) + strpos(source, chr(2)) > 0 THEN RETURN NULL; END IF;
  source := replace(replace(source, E'\\\\\\\\', chr(1)), E'\\\\', chr(2));
  IF strpos(source, chr(2) || chr(92)) > 0 THEN RETURN NULL; END IF;
  source := replace(regexp_replace(source, chr(2) || 'u005[cC]', chr(1), 'g'), chr(2) || 'u0000', chr(92) || '000');
  source := regexp_replace(source, chr(2) || 'ud[89a-f][0-9a-f]{2}', replace('/357/277/275', '/', E'\\\\'), 'g');
  source := replace(replace(source, chr(92), E'\\\\'), chr(2), chr(92));
  RETURN replace(source, chr(1), E'\\\\\\\\')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN RETURN NULL;
END $$;

-- Returns the bytes of a string from inspect_fields.
CREATE OR REPLACE FUNCTION @schema@.inspect_bytes(field jsonb) RETURNS bytea LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  RETURN CASE jsonb_typeof(field) WHEN 'string' THEN decode(field #>> '{}', 'escape') END;
END $$;

-- Returns a count, or a time in Unix milliseconds that a timestamp can hold.
CREATE OR REPLACE FUNCTION @schema@.inspect_number(field jsonb) RETURNS bigint LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  IF jsonb_typeof(field) <> 'number' THEN RETURN NULL; END IF;
  RETURN CASE WHEN field::numeric BETWEEN 0 AND 9007199254740991 THEN ceil(field::numeric) END;
END $$;

-- encodeURIComponent, for a string from inspect_fields.
CREATE OR REPLACE FUNCTION @schema@.inspect_encode(field jsonb) RETURNS bytea LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  bytes bytea := @schema@.inspect_bytes(field);
BEGIN
  IF encode(bytes, 'escape') ~ '^[A-Za-z0-9_.-]*$' THEN RETURN bytes; END IF;
  RETURN (SELECT string_agg(CASE WHEN encode(byte, 'escape') ~ '^[A-Za-z0-9_.!~*''()-]$' THEN byte
      ELSE decode('%' || upper(encode(byte, 'hex')), 'escape') END, '' ORDER BY n)
    FROM generate_series(1, length(bytes)) n, substr(bytes, n, 1) byte);
END $$;

-- decodeURIComponent.
CREATE OR REPLACE FUNCTION @schema@.inspect_decode(part bytea) RETURNS bytea LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  IF position('%'::bytea IN part) = 0 THEN RETURN part; END IF;
  RETURN (SELECT string_agg(coalesce(decode(piece[1], 'hex'), decode(piece[2], 'escape')), '' ORDER BY n)
    FROM regexp_matches(encode(part, 'escape'), '%([0-9A-F]{2})|([^%]+|%)', 'g') WITH ORDINALITY AS pieces (piece, n));
END $$;

-- Returns the keys of a value's chunks. No value has more than 128.
CREATE OR REPLACE FUNCTION @schema@.inspect_chunks(prefix bytea, chunks bigint)
RETURNS bytea[] LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  RETURN ARRAY(SELECT prefix || decode(lpad(to_hex(n), 4, '0'), 'escape') FROM generate_series(0, least(chunks, 128) - 1) n);
END $$;

-- Decodes a task's record, and returns the keys that an unfinished task may have, as work/queue/store/layout.ts and
-- work/tasks/state/keys.ts build them. "part" is the task's encoded ID, "lane" is the partition, 128 is the bit of a hidden
-- partition, and 5 is the default priority.
--
--   c/     the claim of a running task
--   m/     a message that is ready or running
--   d/ l/  a delayed message; under l/ it has a limit key
--   v/     a message in the backlog of its limit key; "!" and "~" sort it before and after the default priority
--   j/     a message that is blocked by dependencies
--   g/w/   the notices that wake a suspended task
CREATE OR REPLACE FUNCTION @schema@.inspect_record(prefix bytea, part bytea, value bytea, OUT fields jsonb, OUT state text,
  OUT due_ms bigint, OUT message_id bytea,
  OUT claim bytea, OUT backlog bytea[], OUT messages bytea[], OUT notices bytea[]) LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  lane int;
  priority int;
  limit_key bytea;
  due bytea;
BEGIN
  fields := @schema@.inspect_fields(value);
  state := fields->>'state';
  IF state IS DISTINCT FROM 'open' THEN RETURN; END IF;
  lane := fields->>'lane';
  IF fields->'hidden' IS NOT NULL THEN
    fields := fields || (fields->'hidden');
    lane := lane | 128;
  END IF;
  priority := fields->>'priority';
  message_id := @schema@.inspect_bytes(fields->'token');
  due_ms := @schema@.inspect_number(fields->'dueMs');
  limit_key := @schema@.inspect_encode(fields->'key') || '/';
  due := decode(lpad(to_hex(due_ms), 12, '0') || '/', 'escape');
  claim := prefix || decode('c/' || lpad(to_hex(lane & 127), 2, '0') || '/', 'escape') || message_id;
  backlog := ARRAY[prefix || 'v/' || limit_key || message_id, prefix || 'v/' || limit_key
    || decode(CASE WHEN priority < 5 THEN '!' ELSE '~' END || priority || '.', 'escape') || message_id];
  messages := backlog || ARRAY[prefix || 'j/' || part, prefix || 'd/' || due || message_id,
    prefix || 'l/' || due || limit_key || message_id,
    prefix || decode('m/' || lpad(to_hex(lane), 2, '0') || '/' || priority || '/', 'escape') || message_id];
  IF jsonb_array_length(fields->'waits') > 0 THEN
    notices := ARRAY(SELECT prefix || 'g/w/' || part || coalesce('/c/' || @schema@.inspect_encode(wait->'child'->'id'),
        CASE wait->>'kind' WHEN 'receive' THEN '/m/' || @schema@.inspect_encode(wait->'name') END)
      FROM jsonb_array_elements(fields->'waits') wait) || (prefix || 'g/w/' || part || '/resume');
  END IF;
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN state := NULL;
END $$;

-- Equals inspect_text(inspect_decode(...)) of the ID in a record's key. Writers call it, and may be denied those two.
-- An index stores its results, so they must never change.
CREATE OR REPLACE FUNCTION @schema@.task_id_of_key(key bytea) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
  -- The loop is slow, and IDs such as "order:42" are common.
  part text := replace(encode(substr(key, position('//'::bytea IN substr(key, 6)) + 5 + 4), 'escape'), '%3A', ':');
  piece text;
  bytes bytea;
BEGIN
  IF strpos(part, '%') = 0 AND strpos(part, chr(92)) = 0 THEN RETURN part; END IF;
  FOREACH piece IN ARRAY string_to_array(part, '%') LOOP
    bytes := CASE WHEN bytes IS NULL THEN decode(piece, 'escape')
      WHEN ltrim(rpad(piece, 2), '0123456789ABCDEF') = ''
        THEN bytes || decode(left(piece, 2), 'hex') || decode(substr(piece, 3), 'escape')
      ELSE bytes || decode('%' || piece, 'escape') END;
  END LOOP;
  BEGIN
    RETURN convert_from(bytes, 'UTF8');
  EXCEPTION WHEN data_exception OR undefined_function THEN RETURN encode(bytes, 'escape');
  END;
END $$;

-- Where the view is no security barrier, this function takes that place. It has the lowest
-- possible cost, which makes it run before a reader's own conditions can see another key.
CREATE OR REPLACE FUNCTION @schema@.inspect_is_record(key bytea) RETURNS bool LANGUAGE plpgsql STABLE STRICT COST 1e-45 AS $$
BEGIN
  RETURN substr(key, 1, 5) = 'task/' AND substr(key, position('//'::bytea IN substr(key, 6)) + 5, 4) = '//t/'
    AND position('//'::bytea IN substr(key, 6)) + 5 > 6;
END $$;

-- Shows a task's key. It is a function, because another column of the view would break queries with SELECT *. It reads
-- nothing else and fixes its search_path, so an administrator can make it SECURITY DEFINER.
CREATE OR REPLACE FUNCTION @schema@.inspect_task_key(store_key bytea) RETURNS text
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp @pinned_plans@ AS $$
DECLARE
  fields jsonb;
  name_end int;
  history_key bytea;
BEGIN
  IF NOT @schema@.inspect_is_record(store_key) THEN RETURN NULL; END IF;
  SELECT @schema@.inspect_fields(value), position('//'::bytea IN substr(key, 6)) + 5 INTO fields, name_end
  FROM @schema@.kv WHERE key = store_key;
  IF fields->>'state' IN ('done', 'failed', 'cancelled') THEN
    history_key := substr(store_key, 1, name_end + 1) || convert_to('n/' || (fields->>'state'), 'UTF8')
      || substr(store_key, name_end + 3);
    fields := coalesce(fields->'history', (SELECT @schema@.inspect_fields(value) FROM @schema@.kv WHERE key = history_key));
  END IF;
  RETURN @schema@.inspect_text(@schema@.inspect_bytes(coalesce(fields->'hidden'->'key', fields->'key')));
END $$;
