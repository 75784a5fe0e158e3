/** Defines the dashboard's API routes. Each is served as `POST api/<export name>`, with JSON in and out. */

import type { CheckContext } from "../../incidents/context.ts";
import type { Codec, ConnectOptions } from "../../index.ts";
import type { Spec } from "../../shared/arguments/check.ts";
import { HttpError } from "./http.ts";

/** How a client was connected. */
export interface Connection {
  readonly endpoints: readonly string[];
  readonly options: ConnectOptions;
}

export interface Context extends CheckContext {
  /** Undefined if the application supplied the client. */
  readonly connection: Connection | undefined;
  /** The codec with the dashboard's `encryptionKeys`. */
  readonly keys?: Codec<unknown> | undefined;
}

type Run<In, Out> = (input: In, context: Context) => Promise<Out>;

export interface Route<Kind extends "query" | "action", In, Out> {
  readonly kind: Kind;
  readonly input: Spec<In>;
  readonly run: Run<In, Out>;
}

export type Query<In, Out> = Route<"query", In, Out>;
export type Action<In, Out> = Route<"action", In, Out>;
export type NoInput = Record<never, never>;

/** A route that never writes. */
export function query<In, Out>(input: NoInfer<Spec<In>>, run: Run<In, Out>): Query<In, Out> {
  return { kind: "query", input, run };
}

/** Compares an action's subject with what its input says that the page has shown. Resolves to the difference, if any. */
export type Guard<In> = (input: In, context: Context) => Promise<string | undefined>;

/** The guard of an action whose own transaction makes the comparison, as for each item of a bulk change. */
export const IN_THE_WRITE: Guard<unknown> = async () => undefined;

/** The error of an action whose subject is no longer as it was shown. */
export function changed(difference: string): HttpError {
  return new HttpError(409, "CONFLICT", `${difference}; this request changed nothing`);
}

/** A route that may write. It is refused if `guard` finds a difference, or the dashboard is read-only. */
export function action<In, Out>(
  input: NoInfer<Spec<In>>,
  guard: NoInfer<Guard<In>>,
  write: Run<In, Out>,
): Action<In, Out> {
  const run: Run<In, Out> = async (given, context) => {
    const difference = await guard(given, context);
    if (difference !== undefined) throw changed(difference);
    return await write(given, context);
  };
  return { kind: "action", input, run };
}
