/** Finds the objects that a migration creates, and extends the schema's existing privileges to them. */
import { DEFAULT_SCHEMA, type Schema, schemaNamed } from "./schema.ts";

export type ObjectKind = "TABLE" | "VIEW" | "SEQUENCE" | "FUNCTION|PROCEDURE";
type Sql = (schema: Schema) => string;

/** Returns the names of the objects of one kind that `sql` creates or replaces. Routines must not be overloaded. */
export function createdBy(sql: Sql, kind: ObjectKind): string[] {
  const pattern = new RegExp(`CREATE (?:OR REPLACE |UNLOGGED )?(?:${kind}) "${DEFAULT_SCHEMA}"\\.(\\w+)`, "g");
  return [...new Set(Array.from(sql(schemaNamed(DEFAULT_SCHEMA)).matchAll(pattern), ([, name]) => name as string))];
}

/**
 * Returns SQL that makes the new objects of `migration` usable for the roles of running clients, whichever role runs
 * it. It changes only new objects, so it takes no lock that a client could hold. Its text is part of migration 3.
 */
export function inheritPrivileges({ id: s }: Schema, earlier: Sql, migration: Sql): string {
  const onTables = (...tables: string[]): string =>
    tables
      .map(
        (
          table,
        ) => `SELECT grantee, privilege_type FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
      WHERE oid = $name$${s}.${table}$name$::regclass`,
      )
      .join(" INTERSECT ");
  const onRoutines = (privilege: string, names: readonly string[]): string =>
    `SELECT DISTINCT grantee, '${privilege}' FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
      WHERE pronamespace = $name$${s}$name$::regnamespace AND proname = ANY ('{${names.join(",")}}')`;
  const extend = (kind: ObjectKind, keyword: string, grants: string, first = ""): string => {
    const existing = createdBy(earlier, kind);
    const added = createdBy(migration, kind).filter((name) => !existing.includes(name));
    return `FOREACH target IN ARRAY '{${added.join(",")}}'::text[] LOOP
    target := $name$${s}.$name$ || target;${first}
    FOR role_id, privilege IN ${grants}
    LOOP
      EXECUTE format('GRANT %s ON ${keyword} %s TO %s', privilege, target, CASE role_id WHEN 0 THEN 'PUBLIC' ELSE role_id::regrole::text END);
    END LOOP;
    BEGIN
      EXECUTE format('ALTER ${keyword} %s OWNER TO %s', target, owner);
    EXCEPTION WHEN insufficient_privilege THEN
      -- The owner may no longer create objects in the schema. The grants above include it.
    END;
  END LOOP;`;
  };
  const isDefiner = "(SELECT prosecdef FROM pg_proc WHERE oid = target::regproc)";
  const callers = `${onRoutines("EXECUTE", createdBy(earlier, "FUNCTION|PROCEDURE"))} AND (prosecdef OR NOT ${isDefiner})`;
  const revokeDefault = `
    IF ${isDefiner} THEN EXECUTE format('REVOKE ALL ON ROUTINE %s FROM PUBLIC', target); END IF;`;
  return `
DO $$
DECLARE
  owner regrole := (SELECT relowner FROM pg_class WHERE oid = $name$${s}.kv$name$::regclass);
  target text;
  role_id oid;
  privilege text;
BEGIN
  ${extend("TABLE", "TABLE", onTables("kv"))}
  -- A view reads with its owner's privileges, so it is only for roles that may read its tables.
  ${extend("VIEW", "TABLE", `${onTables("kv", "lease", "inbox")} AND privilege_type = 'SELECT'`)}
  -- pg_dump reads sequences.
  ${extend("SEQUENCE", "SEQUENCE", `${onRoutines("SELECT, UPDATE", ["header"])} UNION ${onTables("kv")} AND privilege_type = 'SELECT'`)}
  -- Any earlier routine may now call a new one. One that has its owner's privileges is only for the callers of another such.
  ${extend("FUNCTION|PROCEDURE", "ROUTINE", callers, revokeDefault)}
END $$;
`;
}
