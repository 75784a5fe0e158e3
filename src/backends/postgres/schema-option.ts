/** Chooses the schema from the option `schema`, the URL's `?schema=`, or the default. */
import { checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import type { PostgresTarget } from "./connection/target.ts";
import { DEFAULT_SCHEMA, type Schema, schemaName, schemaNamed } from "./sql/schema.ts";

/** Returns the last value of a URL's parameter, as `pg` does. `URL` would reject a URL with a user and no host. */
export function parameterOf(url: string, name: string): string | undefined {
  return new URLSearchParams(/\?([^#]*)/.exec(url.trim())?.[1]).getAll(name).at(-1);
}

/**
 * A pool's URL counts too, so that clients with the same URL always share their locks.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function schemaOf(target: PostgresTarget, option: string | undefined): Schema {
  if (option !== undefined) return schemaNamed(option);
  const { options } = Object(target) as { readonly options?: { readonly connectionString?: string } };
  const url = typeof target === "string" || target instanceof URL ? String(target) : options?.connectionString;
  const schema = parameterOf(url ?? "", "schema");
  if (schema === undefined) return schemaNamed(DEFAULT_SCHEMA);
  checkOptions("the URL", { schema }, { schema: schemaName });
  return schemaNamed(schema);
}

/**
 * Prisma's URLs end with `?schema=public`, which names the application's own schema.
 * @param option the option `schema`
 */
export function isPublicByUrl(schema: Schema, option: string | undefined): boolean {
  return option === undefined && schema.name === "public";
}

export function publicSchemaRefused(): Error {
  return invalidArgument(
    "the URL's ?schema=public would create Quorate's tables among the application's, where Prisma's migrations drop them: " +
      'set the option `schema` (--schema in commands), for example to "quorate"',
  );
}
