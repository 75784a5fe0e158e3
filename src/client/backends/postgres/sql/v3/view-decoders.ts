/**
 * The functions with which the views decode keys and values. None raises an error for any bytes.
 *
 * A view calls functions with its reader's privileges, so these read no table, and everybody may execute them. Numbers
 * of the stored formats are written out, because the text of a released migration must not follow a changed constant.
 * The SQL comments are part of that text too, so further explanations go here.
 *
 * `inspect_fields` turns bytes into ASCII with `encode(..., 'escape')`, which doubles each backslash (`chr(92)`) and
 * writes non-ASCII bytes in octal. It then restores JSON's own escapes, and quotes the octal ones so that they survive
 * parsing. A lone surrogate becomes U+FFFD, which is 357 277 275 in octal.
 *
 * `inspect_record` builds the same keys as `work/queue/store/layout.ts` and `work/tasks/state/keys.ts`. Its `part` is the
 * task's encoded ID, `lane` is the partition, 128 is the bit of a hidden partition, and 5 is the default priority.
 *
 *     c/     the claim of a running task
 *     m/     a message that is ready or running
 *     d/ l/  a delayed message; under l/ it has a limit key
 *     v/     a message in the backlog of its limit key; "!" and "~" sort it before and after the default priority
 *     j/     a message that is blocked by dependencies
 *     g/w/   the notices that wake a suspended task
 */
import type { Schema } from "../schema.ts";

/** Begins the handler for invalid input. JSON that is nested too deeply raises `program_limit_exceeded`. */
const IF_UNDECODABLE = "EXCEPTION WHEN data_exception OR program_limit_exceeded THEN";

/** Returns an SQL literal of `count` backslashes and then `text`, for any `standard_conforming_strings`. */
function backslashes(count: number, text = ""): string {
  return `E'${"\\\\".repeat(count)}${text}'`;
}

export function viewDecoders({ id: s }: Schema): string {
  const define = (name: string, signature: string, body: string): string =>
    `CREATE FUNCTION ${s}.${name}${signature} LANGUAGE plpgsql STABLE STRICT AS $$\n${body} $$;
GRANT EXECUTE ON FUNCTION ${s}.${name} TO PUBLIC;`;
  const surrogate = "d[89a-f][0-9a-f]{2}";
  return `
${define(
  "inspect_text",
  "(bytes bytea) RETURNS text",
  `BEGIN
  RETURN convert_from(bytes, 'UTF8');
${IF_UNDECODABLE} RETURN encode(bytes, 'escape');
END`,
)}

-- Decodes a user's value. jsonb cannot hold NUL or a lone surrogate, and JSON.stringify escapes no other surrogate.
${define(
  "inspect_json",
  "(bytes bytea) RETURNS jsonb",
  `DECLARE
  source text;
BEGIN
  source := convert_from(bytes, 'UTF8');
  IF strpos(source, ${backslashes(1, "u")}) = 0 THEN RETURN source::jsonb; END IF;
  RETURN regexp_replace(replace(source, ${backslashes(2)}, ${backslashes(1, "u005c")}),
    ${backslashes(2, `u(?:0000|${surrogate})`)}, ${backslashes(2, "ufffd")}, 'g')::jsonb;
${IF_UNDECODABLE} RETURN NULL;
END`,
)}

-- Decodes Quorate's own JSON in any database encoding. decode(..., 'escape') gives the exact bytes of each string.
-- Meanwhile chr(1) stands for a backslash in a string, and chr(2) for one that begins another JSON escape.
${define(
  "inspect_fields",
  "(bytes bytea) RETURNS jsonb",
  `DECLARE
  source text := encode(bytes, 'escape');
BEGIN
  IF strpos(source, chr(92)) = 0 THEN RETURN source::jsonb; END IF;
  IF strpos(source, chr(1)) + strpos(source, chr(2)) > 0 THEN RETURN NULL; END IF;
  source := replace(replace(source, ${backslashes(4)}, chr(1)), ${backslashes(2)}, chr(2));
  IF strpos(source, chr(2) || chr(92)) > 0 THEN RETURN NULL; END IF;
  source := replace(regexp_replace(source, chr(2) || 'u005[cC]', chr(1), 'g'), chr(2) || 'u0000', chr(92) || '000');
  source := regexp_replace(source, chr(2) || 'u${surrogate}', replace('/357/277/275', '/', ${backslashes(2)}), 'g');
  source := replace(replace(source, chr(92), ${backslashes(2)}), chr(2), chr(92));
  RETURN replace(source, chr(1), ${backslashes(4)})::jsonb;
${IF_UNDECODABLE} RETURN NULL;
END`,
)}

-- Returns the bytes of a string from inspect_fields.
${define(
  "inspect_bytes",
  "(field jsonb) RETURNS bytea",
  `BEGIN
  RETURN CASE jsonb_typeof(field) WHEN 'string' THEN decode(field #>> '{}', 'escape') END;
END`,
)}

-- Returns a count, or a time in Unix milliseconds that a timestamp can hold.
${define(
  "inspect_number",
  "(field jsonb) RETURNS bigint",
  `BEGIN
  IF jsonb_typeof(field) <> 'number' THEN RETURN NULL; END IF;
  RETURN CASE WHEN field::numeric BETWEEN 0 AND 9007199254740991 THEN ceil(field::numeric) END;
END`,
)}

-- encodeURIComponent, for a string from inspect_fields.
${define(
  "inspect_encode",
  "(field jsonb) RETURNS bytea",
  `DECLARE
  bytes bytea := ${s}.inspect_bytes(field);
BEGIN
  IF encode(bytes, 'escape') ~ '^[A-Za-z0-9_.-]*$' THEN RETURN bytes; END IF;
  RETURN (SELECT string_agg(CASE WHEN encode(byte, 'escape') ~ '^[A-Za-z0-9_.!~*''()-]$' THEN byte
      ELSE decode('%' || upper(encode(byte, 'hex')), 'escape') END, '' ORDER BY n)
    FROM generate_series(1, length(bytes)) n, substr(bytes, n, 1) byte);
END`,
)}

-- decodeURIComponent.
${define(
  "inspect_decode",
  "(part bytea) RETURNS bytea",
  `BEGIN
  IF position('%'::bytea IN part) = 0 THEN RETURN part; END IF;
  RETURN (SELECT string_agg(coalesce(decode(piece[1], 'hex'), decode(piece[2], 'escape')), '' ORDER BY n)
    FROM regexp_matches(encode(part, 'escape'), '%([0-9A-F]{2})|([^%]+|%)', 'g') WITH ORDINALITY AS pieces (piece, n));
END`,
)}

-- Returns the keys of a value's chunks. No value has more than 128.
${define(
  "inspect_chunks",
  "(prefix bytea, chunks bigint) RETURNS bytea[]",
  `BEGIN
  RETURN ARRAY(SELECT prefix || decode(lpad(to_hex(n), 4, '0'), 'escape') FROM generate_series(0, least(chunks, 128) - 1) n);
END`,
)}

-- Decodes a task's record, and returns the keys that an unfinished task may have.
${define(
  "inspect_record",
  `(prefix bytea, part bytea, value bytea, OUT fields jsonb, OUT state text, OUT due_ms bigint, OUT message_id bytea,
  OUT claim bytea, OUT backlog bytea[], OUT messages bytea[], OUT notices bytea[])`,
  `DECLARE
  lane int;
  priority int;
  limit_key bytea;
  due bytea;
BEGIN
  fields := ${s}.inspect_fields(value);
  state := fields->>'state';
  IF state IS DISTINCT FROM 'open' THEN RETURN; END IF;
  lane := fields->>'lane';
  IF fields->'hidden' IS NOT NULL THEN
    fields := fields || (fields->'hidden');
    lane := lane | 128;
  END IF;
  priority := fields->>'priority';
  message_id := ${s}.inspect_bytes(fields->'token');
  due_ms := ${s}.inspect_number(fields->'dueMs');
  limit_key := ${s}.inspect_encode(fields->'key') || '/';
  due := decode(lpad(to_hex(due_ms), 12, '0') || '/', 'escape');
  claim := prefix || decode('c/' || lpad(to_hex(lane & 127), 2, '0') || '/', 'escape') || message_id;
  backlog := ARRAY[prefix || 'v/' || limit_key || message_id, prefix || 'v/' || limit_key
    || decode(CASE WHEN priority < 5 THEN '!' ELSE '~' END || priority || '.', 'escape') || message_id];
  messages := backlog || ARRAY[prefix || 'j/' || part, prefix || 'd/' || due || message_id,
    prefix || 'l/' || due || limit_key || message_id,
    prefix || decode('m/' || lpad(to_hex(lane), 2, '0') || '/' || priority || '/', 'escape') || message_id];
  IF jsonb_array_length(fields->'waits') > 0 THEN
    notices := ARRAY(SELECT prefix || 'g/w/' || part || coalesce('/c/' || ${s}.inspect_encode(wait->'child'->'id'),
        CASE wait->>'kind' WHEN 'receive' THEN '/m/' || ${s}.inspect_encode(wait->'name') END)
      FROM jsonb_array_elements(fields->'waits') wait) || (prefix || 'g/w/' || part || '/resume');
  END IF;
${IF_UNDECODABLE} state := NULL;
END`,
)}
`;
}
