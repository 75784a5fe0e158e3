/** Validates inputs and messages with any library that implements Standard Schema, version 1. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { type Rule, rule } from "../../shared/arguments/check.ts";

/** A validator that implements [Standard Schema](https://standardschema.dev), such as a Zod schema. */
export interface StandardSchema<In = unknown, Parsed = In> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => StandardSchemaResult<Parsed> | Promise<StandardSchemaResult<Parsed>>;
    readonly types?: { readonly input: In; readonly output: Parsed } | undefined;
  };
}

/** The result of validating a value with a `StandardSchema`. */
export type StandardSchemaResult<Parsed> =
  | { readonly value: Parsed; readonly issues?: undefined }
  | {
      readonly issues: readonly {
        readonly message: string;
        readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
      }[];
    };

const MAX_ISSUES = 5;

export const standardSchema: Rule = rule(
  "a Standard Schema, such as a Zod schema",
  (value) => typeof (value as Partial<StandardSchema> | null)?.["~standard"]?.validate === "function",
);

/**
 * Validates the input and returns the schema's output.
 * @throws QuorateError `INVALID_ARGUMENT`, with the issues as its cause
 */
export async function parseInput(schema: StandardSchema, input: unknown, description: string): Promise<unknown> {
  const result = await schema["~standard"].validate(input);
  if (!result.issues) return result.value;
  const { issues } = result;
  const shown = issues.slice(0, MAX_ISSUES).map(({ message, path = [] }) => {
    const field = Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
    return field === "" ? message : `${field}: ${message}`;
  });
  if (issues.length > MAX_ISSUES) shown.push(`and ${issues.length - MAX_ISSUES} more`);
  const message = `${description} does not match the schema: ${shown.join("; ")}`;
  throw new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message, { cause: issues });
}
