/**
 * Keeps the output of a task's schema the same in every run. A schema may generate defaults or check the time, so the
 * first step stores how its output differs from the input. That record is the "marker".
 *
 * Later runs still apply the schema, but take from it only what the stored output cannot supply: instances of the
 * application's classes, and fields that a deploy has added or given another type. Any other difference may come from
 * the time or from random numbers, and could make a replay repeat or skip steps.
 *
 * The time can also add a field or change its type. So if a replay with such changes leaves its history, "trial" runs
 * get the output without one of the changes, and finally without any. If a trial follows the history, the fields that
 * it left unchanged are "pinned": the task keeps their stored values. If none does, the handler has changed too.
 */

import { areEqual } from "../../../client/codec/equal-values.ts";
import { reasonOf } from "../../../client/context/error-message.ts";
import { parseInput, type StandardSchema } from "../../../client/kv/standard-schema.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { valueOf } from "../format/steps/step-format.ts";
import { checkSize } from "../format/task/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { warnInputKept, warnInputNotStored } from "./step-warnings.ts";

/** A copy of a value as JSON. `same` stands for that part of the input, and `other` for what cannot be copied. */
type Copy =
  | readonly ["json", unknown]
  | readonly ["date" | "bigint" | "number", string]
  | readonly ["array" | "object", readonly (readonly [string, Copy])[]]
  | readonly ["same" | "undefined" | "other"];

/** Up to this many changes are tried one by one, so that a task still gets those that do not affect its path. */
const MAX_SINGLE_TRIALS = 8;
const SAME: Copy = ["same"];

/**
 * The first output as a `Copy`, followed by the output after a field last changed its type, and the pinned fields.
 */
type Marker = readonly [kind: Copy[0], content?: unknown, retyped?: Copy, pins?: Pins];

/** The paths of the fields that keep their stored values. */
interface Pins {
  readonly kept: readonly string[];
  /** The number of the current trial, which pins further paths, or `over` if no trial has followed the history. */
  readonly trial?: number | "over" | undefined;
}

/** A part of the input, and what the schema makes of it now. */
interface Part {
  readonly path: string;
  readonly input: unknown;
  readonly fresh: PromiseSettledResult<unknown>;
  /** False in an array whose elements may have moved. */
  readonly isAligned: boolean;
}

/** How the schema's output differs from a stored one. */
interface Differences {
  /** Set if a field is new or has another type, even if it is pinned. */
  differs?: true;
  readonly pinned: ReadonlySet<string>;
  /** The paths of the fields that are new or have another type. */
  readonly changed: string[];
  /** The path of the first submitted value whose new conversion was not applied. */
  kept?: string;
}

export interface ParsedInput {
  readonly value: unknown;
  /** Returns the marker to store with the next step. Null if the stored one needs no change. */
  readonly markerOf: (() => ByteString | undefined) | null;
  /** Set if there is another output to try, should this run leave its history. Returns the marker that selects it. */
  readonly otherMarkerOf?: () => ByteString | undefined;
  /** Set if this run tests whether the handler follows its history without some of the schema's changes. */
  readonly isTrial?: true;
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
  const toStore = (value: unknown, markerFor: (changes: Copy) => Marker): (() => ByteString | undefined) => {
    const copy = copyOf(value, new Set());
    return (): ByteString | undefined => {
      try {
        const content = markerFor(without(copy, inputOf()));
        const encoded = content === SAME ? "" : codec.encodeWhole(content, description);
        checkSize(encoded.length, description);
        return encoded;
      } catch (error) {
        warnInputNotStored(typeContext, reasonOf(error));
        return undefined;
      }
    };
  };
  if (marker === undefined) {
    const value = await parsing;
    return { value, markerOf: toStore(value, (changes) => changes) };
  }
  const [fresh] = await Promise.allSettled([parsing]);
  const stored: Marker = marker === "" ? SAME : (codec.revive(valueOf({ value: marker }), description) as Marker);
  const [kind, content = null, retyped, pins = { kept: [] }] = stored;
  const outputWith = (pinned: readonly string[]): Differences & { readonly value: unknown } => {
    const restoreFrom = (copy: Copy): ReturnType<typeof outputWith> => {
      const differences: Differences = { pinned: new Set(pinned), changed: [] };
      const value = restore(copy, { path: "input", input: inputOf(), fresh, isAligned: true }, differences);
      return { ...differences, value };
    };
    // The first output stays for workers with the first schema, during a rolling deploy or after a rollback.
    const first = restoreFrom([kind, content] as Copy);
    return retyped !== undefined && (first.differs === true || fresh.status === "rejected")
      ? restoreFrom(retyped)
      : first;
  };
  const markerWith = (value: unknown, next: Pins): ReturnType<typeof toStore> =>
    toStore(value, (changes) => [kind, content, changes, next]);
  const { kept: pinned, trial } = pins;
  const { value, changed, kept } = outputWith(pinned);
  if (kept !== undefined) warnInputKept(typeContext, kept);
  if (changed.length === 0 && trial === undefined) return { value, markerOf: null };
  const markerOf = markerWith(value, { kept: pinned });
  if (changed.length === 0 || trial === "over") return { value, markerOf };
  const singles = changed.length > 1 && changed.length <= MAX_SINGLE_TRIALS ? changed.map((path) => [path]) : [];
  const next = trial === undefined ? 0 : trial + 1;
  const otherMarkerOf =
    next > singles.length
      ? markerWith(value, { kept: pinned, trial: "over" })
      : markerWith(outputWith([...pinned, ...changed]).value, { kept: pinned, trial: next });
  if (trial === undefined) return { value, markerOf, otherMarkerOf };
  const tried = [...pinned, ...(singles[trial] ?? changed)];
  const earlier = outputWith(tried).value;
  const pin = markerWith(earlier, { kept: tried });
  const confirm = (): ByteString | undefined => {
    warnInputKept(typeContext, tried.join(", "));
    return pin();
  };
  return { value: earlier, markerOf: confirm, otherMarkerOf, isTrial: true };
}

/** Returns JSON data that says how a schema's output differs from its input, or undefined if it does not. */
export function changesOf(output: unknown, input: unknown): unknown {
  // A map or bytes that the schema has only checked must not make a replay depend on the schema.
  const withoutUnchanged = (copy: Copy, parsed: unknown, sent: unknown): Copy => {
    if (copy[0] !== "array" && copy[0] !== "object") return areEqual(parsed, sent) ? SAME : copy;
    const inner = ([name, field]: readonly [string, Copy]): readonly [string, Copy] => [
      name,
      withoutUnchanged(field, fieldOf(parsed, name), fieldOf(sent, name)),
    ];
    return [copy[0], copy[1].map(inner)];
  };
  const changes = without(withoutUnchanged(copyOf(output, new Set()), output, input), input);
  return changes === SAME ? undefined : changes;
}

/**
 * Returns the output that `changesOf` was given. Unlike that of a task's input, it takes no later change of the schema.
 * @param parseAgain called only for what cannot be copied, such as instances of the application's classes
 */
export async function storedOutput(
  changes: unknown,
  input: unknown,
  parseAgain: () => Promise<unknown>,
): Promise<unknown> {
  const needsSchema = (copy: Copy): boolean =>
    copy[0] === "array" || copy[0] === "object" ? copy[1].some(([, field]) => needsSchema(field)) : copy[0] === "other";
  const build = (copy: Copy, sent: unknown, fresh: unknown): unknown => {
    if (copy[0] === "same" || copy[0] === "other") return copy[0] === "same" ? sent : fresh;
    if (copy[0] !== "array" && copy[0] !== "object") return shallowValueOf(copy);
    const fields = Object.fromEntries(
      copy[1].map(([name, field]) => [name, build(field, fieldOf(sent, name), fieldOf(fresh, name))]),
    );
    return copy[0] === "array" ? Object.assign([], fields) : fields;
  };
  return build(changes as Copy, input, needsSchema(changes as Copy) ? await parseAgain() : undefined);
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

/** Returns null for null and undefined, which a field of any type may hold. */
function typeOf(value: unknown): string | null {
  if (value === null || value === undefined) return null;
  if (typeof value !== "object") return typeof value;
  return containerOf(value) ?? (value instanceof Date ? "date" : "instance");
}

/** Describes the types in a copy, regardless of the order of elements. */
function typesIn(copy: Copy, input?: unknown): string {
  if (copy[0] === "same") return typesIn(copyOf(input, new Set()));
  if (copy[0] !== "array" && copy[0] !== "object") return copy[0] === "json" ? typeof copy[1] : copy[0];
  const fields = copy[1].map(
    ([name, field]) => `${copy[0] === "array" ? "" : name}:${typesIn(field, fieldOf(input, name))}`,
  );
  return `${copy[0]}(${fields.sort().join()})`;
}

function restore(copy: Copy, part: Part, differences: Differences): unknown {
  const { path, input, fresh } = part;
  if (copy[0] === "same") return restore(copyOf(input, new Set()), part, differences);
  if (copy[0] === "other") {
    if (fresh.status === "rejected") throw fresh.reason;
    return fresh.value;
  }
  const current = fresh.status === "fulfilled" ? fresh.value : undefined;
  const stored = shallowValueOf(copy);
  const [before, now] = [typeOf(stored), typeOf(current)];
  // If the schema itself produced null or undefined, as after a check of the time, a value now is no change of type.
  const isRetyped = now !== null && now !== before && (before !== null || (stored === null && input === null));
  if (part.isAligned && isRetyped && accepts(differences, path)) return current;
  const keep = (): void => {
    if (fresh.status === "fulfilled" && typeOf(input) !== null) differences.kept ??= path;
  };
  if (copy[0] !== "array" && copy[0] !== "object") {
    const isEqual =
      before === now && (now === "date" ? Object.is(Number(stored), Number(current)) : Object.is(stored, current));
    if (!isEqual) keep();
    return stored;
  }
  let { isAligned } = part;
  if (Array.isArray(current)) {
    if (current.length !== copy[1].length) keep();
    isAligned &&= current.length === copy[1].length && typesIn(copy, input) !== typesIn(copyOf(current, new Set()));
  }
  const restored = Object.fromEntries(
    copy[1].map(([name, field]) => {
      const inner = fresh.status === "fulfilled" ? { ...fresh, value: fieldOf(current, name) } : fresh;
      return [
        name,
        restore(field, { path: `${path}.${name}`, input: fieldOf(input, name), fresh: inner, isAligned }, differences),
      ];
    }),
  );
  if (copy[0] === "array") return Object.assign([], restored);
  if (now !== "object") return restored;
  const merged: Record<string, unknown> = { ...restored, ...(current as object), ...restored };
  for (const name of Object.keys(merged)) {
    if (!Object.hasOwn(restored, name) && !accepts(differences, `${path}.${name}`)) delete merged[name];
  }
  return merged;
}

function accepts(differences: Differences, path: string): boolean {
  differences.differs = true;
  if (differences.pinned.has(path)) return false;
  differences.changed.push(path);
  return true;
}

/** Returns the value of a copy, without its fields or elements. */
function shallowValueOf(copy: Copy): unknown {
  switch (copy[0]) {
    case "json":
      return copy[1];
    case "number":
      return Number(copy[1]);
    case "bigint":
      return BigInt(copy[1]);
    case "date":
      return new Date(Number(copy[1]));
    case "array":
      return [];
    case "object":
      return {};
    case "same":
    case "other":
    case "undefined":
      return undefined;
  }
}
