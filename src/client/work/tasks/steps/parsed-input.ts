/**
 * Keeps the output of a task's schema the same in every run. A schema may generate defaults or check the time, so the
 * first step stores how its output differs from the input.
 *
 * Later runs still apply the schema, but take from it only what was not stored: instances of the application's classes,
 * and fields that a deploy has added.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { reasonOf } from "../../../context/error-message.ts";
import { checkSize } from "../state/record.ts";
import { valueOf } from "../state/step-format.ts";
import { parseInput, type StandardSchema } from "../store/schema.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { warnInputNotStored } from "./step-warnings.ts";

/** A copy of a value as JSON. `same` stands for that part of the input, and `other` for what cannot be copied. */
type Copy =
  | readonly ["json", unknown]
  | readonly ["date" | "bigint" | "number", string]
  | readonly ["array" | "object", readonly (readonly [string, Copy])[]]
  | readonly ["same" | "undefined" | "other"];

const SAME: Copy = ["same"];

export interface ParsedInput {
  readonly value: unknown;
  /** Null if the marker is stored. */
  readonly markerOf: (() => ByteString | undefined) | null;
}

/**
 * @param inputOf decodes the input again, because a schema or a handler may modify it
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export async function parseOnce(
  typeContext: TaskTypeContext,
  schema: StandardSchema,
  {
    input,
    inputOf,
    marker,
  }: { readonly input: unknown; readonly inputOf: () => unknown; readonly marker: ByteString | undefined },
): Promise<ParsedInput> {
  const { codec } = typeContext;
  const description = "the output of the schema";
  const parsing = parseInput(schema, input, "the input");
  if (marker !== undefined) {
    const [fresh] = await Promise.allSettled([parsing]);
    const copy = marker === "" ? SAME : (codec.revive(valueOf({ value: marker }), description) as Copy);
    return { value: restore(copy, inputOf(), fresh), markerOf: null };
  }
  const value = await parsing;
  const copy = copyOf(value, new Set());
  const markerOf = (): ByteString | undefined => {
    try {
      const changes = without(copy, inputOf());
      const encoded = changes === SAME ? "" : codec.encodeStep(changes, description);
      checkSize(encoded.length, description);
      return encoded;
    } catch (error) {
      warnInputNotStored(typeContext, reasonOf(error));
      return undefined;
    }
  };
  return { value, markerOf };
}

function containerOf(value: unknown): "array" | "object" | null {
  if (typeof value !== "object" || value === null) return null;
  if (Array.isArray(value)) return "array";
  return Object.getPrototypeOf(Object.getPrototypeOf(value) ?? {}) === null ? "object" : null;
}

function fieldOf(container: unknown, name: string): unknown {
  return containerOf(container) !== null && Object.hasOwn(container as object, name)
    ? Reflect.get(container as object, name)
    : undefined;
}

function copyOf(value: unknown, ancestors: Set<unknown>): Copy {
  if (value === undefined) return ["undefined"];
  if (value === null || typeof value === "string" || typeof value === "boolean") return ["json", value];
  if (typeof value === "number") return Number.isFinite(value) ? ["json", value] : ["number", String(value)];
  if (typeof value === "bigint") return ["bigint", String(value)];
  if (Object.getPrototypeOf(value) === Date.prototype) return ["date", String(Number(value))];
  const kind = containerOf(value);
  if (kind === null || ancestors.has(value)) return ["other"];
  ancestors.add(value);
  const fields = Object.entries(value).map(([name, field]) => [name, copyOf(field, ancestors)] as const);
  ancestors.delete(value);
  return [kind, fields];
}

/** Replaces the parts that equal the input's. */
function without(copy: Copy, input: unknown): Copy {
  if (copy[0] !== "array" && copy[0] !== "object") return copy[0] === "json" && copy[1] === input ? SAME : copy;
  const fields = copy[1].map(([name, field]) => [name, without(field, fieldOf(input, name))] as const);
  const names = containerOf(input) === copy[0] ? Object.keys(input as object) : null;
  const isSame =
    names?.length === fields.length && fields.every(([name, field], at) => field === SAME && names[at] === name);
  return isSame ? SAME : [copy[0], fields];
}

function restore(copy: Copy, input: unknown, fresh: PromiseSettledResult<unknown>): unknown {
  switch (copy[0]) {
    case "same":
      return restore(copyOf(input, new Set()), input, fresh);
    case "json":
      return copy[1];
    case "undefined":
      return undefined;
    case "number":
      return Number(copy[1]);
    case "bigint":
      return BigInt(copy[1]);
    case "date":
      return new Date(Number(copy[1]));
    case "other":
      if (fresh.status === "rejected") throw fresh.reason;
      return fresh.value;
    case "array":
    case "object": {
      const current = fresh.status === "fulfilled" ? fresh.value : undefined;
      const restored = Object.fromEntries(
        copy[1].map(([name, field]) => {
          const inner = fresh.status === "fulfilled" ? { ...fresh, value: fieldOf(current, name) } : fresh;
          return [name, restore(field, fieldOf(input, name), inner)];
        }),
      );
      if (copy[0] === "array") return Object.assign([], restored);
      return containerOf(current) === "object" ? { ...restored, ...(current as object), ...restored } : restored;
    }
  }
}
