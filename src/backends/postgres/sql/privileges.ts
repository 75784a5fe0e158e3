/** Extends the schema's existing privileges to the objects that a migration adds. */
import type { Schema } from "./schema.ts";

/** The names of objects, by their kind. Routines must not be overloaded. */
export type Objects = Readonly<Partial<Record<"tables" | "views" | "sequences" | "routines", readonly string[]>>>;

/**
 * Returns SQL that makes the `added` objects usable for the roles of running clients, whichever role runs it. It changes
 * only those objects, so it takes no lock that a client could hold.
 */
export function inheritPrivileges({ id: s }: Schema, earlierRoutines: readonly string[], added: Objects): string {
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
  const extend = (kind: keyof Objects, keyword: string, grants: string, first = ""): string => {
    const names = added[kind];
    if (names === undefined) return "";
    return `FOREACH target IN ARRAY '{${names.join(",")}}'::text[] LOOP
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
  // A trigger runs without this privilege.
  const isTrigger = "(SELECT prorettype = 'trigger'::regtype FROM pg_proc WHERE oid = target::regproc)";
  const callers = `${onRoutines("EXECUTE", earlierRoutines)} AND (prosecdef OR NOT ${isDefiner}) AND NOT ${isTrigger}`;
  const revokeDefault = `
    IF ${isDefiner} THEN EXECUTE format('REVOKE ALL ON ROUTINE %s FROM PUBLIC', target); END IF;`;
  const loops = [
    extend("tables", "TABLE", onTables("kv")),
    // A view reads with its owner's privileges, so it is only for roles that may read its tables.
    extend("views", "TABLE", `${onTables("kv", "lease", "inbox")} AND privilege_type = 'SELECT'`),
    // pg_dump reads sequences.
    extend(
      "sequences",
      "SEQUENCE",
      `${onRoutines("SELECT, UPDATE", ["header"])} UNION ${onTables("kv")} AND privilege_type = 'SELECT'`,
    ),
    // Any earlier routine may now call a new one. One that has its owner's privileges is only for the callers of another such.
    extend("routines", "ROUTINE", callers, revokeDefault),
  ];
  return `
DO $$
DECLARE
  owner regrole := (SELECT relowner FROM pg_class WHERE oid = $name$${s}.kv$name$::regclass);
  target text;
  role_id oid;
  privilege text;
BEGIN
  ${loops.filter((loop) => loop !== "").join("\n  ")}
END $$;
`;
}
