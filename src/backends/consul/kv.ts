/** Linearizable reads, blocking queries and transactions on Consul's key-value store. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { leaseLost, permissionDenied } from "../../client/drivers/errors.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { BlockingOptions, ConsulApi } from "./api.ts";
import type { ApiResponse } from "./responses.ts";

/** The size limit for a value. It keeps the base64-encoded value within Consul's 512 KiB transaction limit. */
const MAX_VALUE_BYTES = 256 * 1024;
/** The maximum number of operations in one Consul transaction. */
export const MAX_OPERATIONS = 64;

export interface Entry {
  readonly Key: string;
  /** The value, encoded as base64. */
  readonly Value: string | null;
  readonly Flags: string;
  readonly Session?: string;
  readonly CreateIndex: number;
  readonly ModifyIndex: number;
}

export interface Snapshot {
  readonly entries: ReadonlyMap<string, Entry>;
  readonly index: number;
}

export interface Operation {
  readonly Verb: "lock" | "cas" | "delete" | "delete-cas" | "check-index" | "check-session" | "check-not-exists";
  readonly Key: string;
  /** Encoded with `encodeValue`. */
  readonly Value?: string;
  readonly Flags?: string;
  readonly Session?: string;
  readonly Index?: number;
}

/**
 * The entries written, or the reason for failure: "conflict" if a comparison failed, "delayed" if a key is in its lock
 * delay.
 */
export type Outcome = readonly Entry[] | "conflict" | "delayed";

interface TransactionResponse {
  readonly Results: readonly { readonly KV: Entry }[] | null;
  readonly Errors: readonly { readonly What: string }[] | null;
}

/** Reads a key, or all keys below it if it ends with a slash. */
export async function read(api: ConsulApi, key: string, ctx?: OperationContext): Promise<Snapshot> {
  ctx?.throwIfDone();
  // The request is not cancelled with `ctx`, so that its timeout still triggers a failover from an unresponsive agent.
  const response = api.request<Entry[]>("GET", pathOf(key), { query: queryOf(key), background: true });
  return snapshotOf(await (ctx?.race(response) ?? response));
}

/** Like `read`, but waits until the result may have changed since `index`. Undefined if too many queries are open. */
export function blockingRead(
  api: ConsulApi,
  key: string,
  index: number,
  options: BlockingOptions,
): Promise<Snapshot> | undefined {
  return api
    .block<Entry[]>(pathOf(key), index, { ...options, query: queryOf(key), background: true })
    ?.then(snapshotOf);
}

/** Reads the entries below up to `MAX_OPERATIONS` prefixes. Omits those that the token may not read. */
export async function readMany(api: ConsulApi, prefixes: readonly string[]): Promise<readonly Entry[]> {
  const body = prefixes.map((Key) => ({ KV: { Verb: "get-tree", Key } }));
  const { value } = await api.request<TransactionResponse>("PUT", "txn", { body, harmless: true, background: true });
  return (value?.Results ?? []).map((result) => result.KV);
}

/** @throws QuorateError SESSION_LOST, PERMISSION_DENIED, and the errors of `ConsulApi.request` */
export async function transact(
  api: ConsulApi,
  description: string,
  operations: readonly Operation[],
  signal?: AbortSignal,
): Promise<Outcome> {
  const { rawJSON } = JSON as JSON & { rawJSON: (text: string) => unknown };
  const body = operations.map((operation) => ({ KV: { ...operation, Flags: rawJSON(operation.Flags ?? "0") } }));
  const { status, value } = await api.request<TransactionResponse>("PUT", "txn", { body, signal });
  if (status === 200) return (value?.Results ?? []).map((result) => result.KV);
  const reasons = (value?.Errors ?? []).map((error) => error.What);
  // The patterns are anchored, because the reasons quote keys, which can contain arbitrary text.
  const has = (pattern: RegExp): boolean => reasons.some((reason) => pattern.test(reason));
  if (has(/^Permission denied/)) {
    throw permissionDenied(
      `${description}: Consul denied writing ${JSON.stringify(operations[0]?.Key)}: grant the ACL token "write" on that key prefix`,
    );
  }
  if (has(/^invalid session/)) throw leaseLost(description, "its Consul session has ended");
  if (has(/due to lock delay$/)) return "delayed";
  if (has(/^failed (session|index) check|( exists|doesn't exist|index is stale|lock is already held)$/))
    return "conflict";
  throw new QuorateError(
    "FAILED_PRECONDITION",
    GrpcStatus.failedPrecondition,
    `${description}: Consul rejected the write: ${JSON.stringify(reasons)}`,
  );
}

export function encodeValue(text: string, description: string): string {
  const bytes = Buffer.from(text);
  if (bytes.length <= MAX_VALUE_BYTES) return bytes.toString("base64");
  const message = `the value of ${description} is ${bytes.length} bytes, limit is ${MAX_VALUE_BYTES}: use a shorter one`;
  throw new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
}

export function textOf(entry: Entry): string {
  return Buffer.from(entry.Value ?? "", "base64").toString();
}

function pathOf(key: string): string {
  return `kv/${key.split("/").map(encodeURIComponent).join("/")}`;
}

function queryOf(key: string): Record<string, string> {
  return key.endsWith("/") ? { consistent: "", recurse: "" } : { consistent: "" };
}

function snapshotOf({ value = [], index }: ApiResponse<Entry[]>): Snapshot {
  return { entries: new Map(value.map((entry) => [entry.Key, entry])), index };
}
