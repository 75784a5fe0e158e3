/** Typed operations of a service. They only dispatch and validate the calls, so the other side may be untyped. */

import type { CallOptions } from "../../client/connection/store.ts";
import { parseInput, type StandardSchema, standardSchema } from "../../client/kv/standard-schema.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { badValue, checkOptions, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import { describe, isPlainObject } from "../../shared/arguments/describe.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ServiceCall } from "./participant-handler.ts";

/** One operation of a service. Its input and its result are sent as JSON, in which `undefined` becomes `null`. */
export type ServiceOperation<Handle, In, Out> = (handle: Handle, input: In, call: ServiceCall) => Out;

/** A service's operations, by name. */
export type ServiceOperations<Handle = never> = Readonly<Record<string, ServiceOperation<Handle, never, unknown>>>;

/** The `work` of a `participantHandler`, made by `serviceOperations`. Give its type to `httpParticipant`. */
export interface ServiceWork<Handle, Operations> {
  (handle: Handle, call: ServiceCall): Promise<unknown>;
  readonly operations: Operations;
}

/** Calls a service with typed operations in a distributed transaction. Returned by `tx.on(service)`. */
export interface ServiceHandle<Service extends ServiceWork<never, ServiceOperations>> {
  /** Runs an operation in the service as part of the transaction. The result is decoded from JSON and not validated. */
  call<Name extends keyof Service["operations"] & string>(
    name: Name,
    ...rest: InputArguments<Parameters<Service["operations"][Name]>>
  ): Promise<AsJson<Awaited<ReturnType<Service["operations"][Name]>>>>;
}

/** An omitted input arrives as `null`, so only an operation that accepts `null`, or takes no input, may be called without one. */
type InputArguments<Parameters extends readonly unknown[]> = Parameters["length"] extends 0 | 1
  ? [input?: null, options?: CallOptions]
  : null extends Parameters[1]
    ? [input?: Json<Parameters[1], never>, options?: CallOptions]
    : [input: Json<Exclude<Parameters[1], void>, never>, options?: CallOptions];

type AsJson<Result> = Result extends void ? null : Json<Result, string>;

/**
 * The type of `T` after a round trip through JSON. A date arrives as a string, which does not suit an operation that
 * expects a date.
 */
type Json<T, ForDate> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends Date
      ? ForDate
      : T extends bigint | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
        ? never
        : { [Key in keyof T]: Json<T[Key], ForDate> };

/** Options of `serviceOperation`. */
export interface ServiceOperationOptions<In, Parsed> {
  /** Validates the input before the operation runs. The operation receives the schema's output. */
  readonly input: StandardSchema<In, Parsed>;
}

const OPERATION: Spec<ServiceOperationOptions<unknown, unknown>> = { input: required(standardSchema) };

/**
 * Returns the `work` for a `participantHandler`, which runs the operation that a call names. A call with another name
 * fails with `NOT_FOUND`.
 *
 * With TypeScript's `isolatedDeclarations`, annotate the functions' results, and export `ServiceWork<Handle, typeof
 * operations>`.
 *
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const work = serviceOperations({
 *   async reserve(sql: PostgresHandle, item: string) {
 *     return (await sql.query("update stock set free = free - 1 where item = $1 and free > 0", [item])).rowCount === 1;
 *   },
 * });
 * const handler = participantHandler(postgres("stock", pool), { secret, work });
 * export type Stock = typeof work;
 * ```
 */
export function serviceOperations<Handle, Operations>(
  operations: Operations & ServiceOperations<Handle>,
  ...extra: readonly never[]
): ServiceWork<Handle, Operations> {
  if (extra.length > 0)
    throw invalidArgument(
      "serviceOperations takes no options: to validate an input, wrap its operation in serviceOperation()",
    );
  if (typeof operations !== "object" || operations === null || !isPlainObject(operations))
    throw badValue(operations, "serviceOperations", "operations", "give a plain object with a function for each name");
  const byName = new Map(Object.entries<ServiceOperation<Handle, never, unknown>>(operations));
  for (const [name, operation] of byName) is.callback(operation, "serviceOperations", `operations.${name}`);
  const work = async (handle: Handle, call: ServiceCall): Promise<unknown> => {
    const operation = byName.get(call.path);
    if (operation !== undefined) return await operation.call(operations, handle, call.body as never, call);
    const message = `the service has no operation ${describe(call.path)}: use one of ${[...byName.keys()].join(", ")}`;
    throw new QuorateError("NOT_FOUND", GrpcStatus.notFound, message);
  };
  return Object.assign(work, { operations });
}

/**
 * Returns an operation for `serviceOperations` that validates its input. A call whose input does not match the schema
 * fails with `INVALID_ARGUMENT`.
 *
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const reserve = serviceOperation((sql: PostgresHandle, { item }) => take(sql, item), { input: z.object({ item: z.string() }) });
 * ```
 */
export function serviceOperation<Handle, In, Parsed, Out>(
  run: ServiceOperation<Handle, NoInfer<Parsed>, Out>,
  options: ServiceOperationOptions<In, Parsed>,
): ServiceOperation<Handle, In, Promise<Awaited<Out>>> {
  is.callback(run, "serviceOperation", "run");
  const { input: schema } = checkOptions("serviceOperation", options, OPERATION);
  return async (handle, input, call): Promise<Awaited<Out>> =>
    await run(handle, (await parseInput(schema, input, `the input of ${call.path}`)) as Parsed, call);
}
