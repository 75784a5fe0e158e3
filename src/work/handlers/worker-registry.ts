/**
 * The worker registry: which processes consume a queue or a task type.
 *
 * A consumer writes `worker/<consumer>` together with `u/<consumer>` and on the same lease. The key is under the
 * queue's own prefix, so it needs no further permission. Only a change of settings or availability rewrites it: a reader derives the load from the
 * claims, and the time of the last contact from the lease.
 */

import { processIdentity } from "../../client/connection/process-identity.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { listNames } from "../../client/kv/list-names.ts";
import { getPrefixOp, readNamed } from "../../client/kv/multi-read.ts";
import { namePrefix } from "../../client/kv/names.ts";
import { readPages } from "../../client/kv/range-pages.ts";
import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { FORMAT_VERSION, Layout } from "../storage/layout.ts";

/** Why a worker has stopped claiming tasks. */
export interface WorkerOutage {
  /** An error code, such as `ENCRYPTION_KEY_MISSING`. */
  readonly code: string;
  /** The latest reason, truncated to 1,024 characters. A placeholder if the client lacks the type's encryption key. */
  readonly message: string;
  /** When the outage began, in Unix milliseconds by the worker's clock. */
  readonly since: number;
}

/** Its message is encrypted if the task type is. */
export type StoredOutage = WorkerOutage;

/** Returns the readable form of a stored message. */
type ShowText = (stored: string) => string;

/** A running worker of a task type, or a consumer of a queue. */
export interface WorkerInfo {
  readonly kind: "task" | "queue";
  /** The task type or queue. */
  readonly name: string;
  /** The ID of the session's lease, in hexadecimal. The workers of one client share it. */
  readonly session: string;
  /** Null if the worker does not know its host. */
  readonly host: string | null;
  readonly pid: number | null;
  /** The maximum number of concurrent handlers, or a plain consumer's prefetch count. */
  readonly concurrency: number;
  /** The number of tasks or messages that the worker holds, at most `concurrency`. */
  readonly running: number;
  /** When it registered in this session, in Unix milliseconds by its own clock. Null if its registration is unreadable. */
  readonly startedAt: number | null;
  /**
   * When it last renewed its session, in Unix milliseconds, to within a second. A live worker renews after a third of
   * its TTL.
   */
  readonly lastSeenAt: number;
  /** Set between `worker.pause()` and `worker.resume()`. */
  readonly paused?: true;
  /** Set while the worker cannot run tasks, and takes one only to check whether it has recovered. */
  readonly unavailable?: WorkerOutage;
}

/** Options of `Quorate.workers`. */
export interface WorkerListOptions extends CallOptions {
  /** Lists only task workers, or only queue consumers; default: both. */
  readonly kind?: "task" | "queue";
}

const LIST: Spec<WorkerListOptions> = { ...is.CALL, kind: is.oneOf("task", "queue") };

type Registration = Partial<Pick<WorkerInfo, "host" | "pid" | "concurrency" | "startedAt" | "paused">> & {
  /** The newest format that the consumer can read. A release that raises the format needs it to find older workers. */
  readonly format?: number;
  /** See `ProcessIdentity`. */
  readonly timeOrigin?: number;
  /** See `ProcessIdentity`. */
  readonly threadId?: number;
  /** A task worker's encoded settings. */
  readonly settings?: string | undefined;
  readonly unavailable?: StoredOutage | undefined;
};

/** Each queue takes two reads, and etcd allows 128 operations in a transaction. */
const QUEUES_PER_READ = 50;
const CLAIMS_PER_READ = 5_000;

/** Returns the value of a consumer's key in the registry. */
export function encodeRegistration(store: Store, concurrency: number, changes?: Registration): ByteString {
  const startedAt = Math.floor(store.clock.wallClock());
  return byteStringOfText(
    JSON.stringify({
      ...processIdentity(store),
      concurrency,
      startedAt,
      format: FORMAT_VERSION,
      ...changes,
    } satisfies Registration),
  );
}

/** Returns the workers of all task types and queues. */
export async function allWorkers(store: Store, showText: ShowText, options?: WorkerListOptions): Promise<WorkerInfo[]> {
  const { kind: wanted, ...call } = checkOptions("q.workers", options, LIST);
  using ctx = new OperationContext(store.clock, call);
  const workers: WorkerInfo[] = [];
  for (const kind of wanted === undefined ? (["task", "queue"] as const) : [wanted]) {
    const names = await Array.fromAsync(listNames(store, kind, ctx.callOptions()));
    workers.push(...(await workersOf(store, kind, names, ctx.callOptions(), showText)));
  }
  return workers;
}

/** Returns the workers of the named task types or queues, in the order of `names`. */
export async function workersOf(
  store: Store,
  kind: WorkerInfo["kind"],
  names: readonly string[],
  options: CallOptions,
  showText: ShowText = (stored) => stored,
): Promise<WorkerInfo[]> {
  using ctx = new OperationContext(store.clock, options);
  const renewals = new Map<LeaseId, Promise<number | null>>();
  const lastSeen = (lease: LeaseId): Promise<number | null> => {
    const renewal = renewals.get(lease) ?? lastRenewal(store, lease, ctx);
    renewals.set(lease, renewal);
    return renewal;
  };
  const workers: WorkerInfo[] = [];
  for (let from = 0; from < names.length; from += QUEUES_PER_READ) {
    const queues = names
      .slice(from, from + QUEUES_PER_READ)
      .map((name) => ({ name, layout: new Layout(namePrefix(kind, name), 1) }));
    const reads = queues.map(({ layout }) => ({
      consumers: getPrefixOp(layout.consumers),
      registrations: getPrefixOp(layout.registrations),
    }));
    const { registries } = await readNamed(store, { registries: reads }, ctx);
    const found = queues.map(async ({ name, layout }, at) => {
      const registrations = new Map(registries[at]?.registrations.kvs.map((kv) => [kv.key, kv]));
      const withdrawn = [...registrations.values()]
        .filter((kv) => {
          const { paused, unavailable } = decodeRegistration(kv);
          return paused === true || unavailable !== undefined;
        })
        .map((kv) => ({ ...kv, key: layout.consumer(kv.key.slice(layout.registrations.length)) }));
      const active = registries[at]?.consumers.kvs ?? [];
      const activeKeys = new Set(active.map(({ key }) => key));
      const consumers = [...active, ...withdrawn.filter(({ key }) => !activeKeys.has(key))];
      if (consumers.length === 0) return [];
      const [held, seen] = await Promise.all([
        countClaims(store, layout, ctx),
        Promise.all(consumers.map(({ lease }) => lastSeen(lease))),
      ]);
      return consumers.flatMap(({ key, value, lease }, index): WorkerInfo[] => {
        const lastSeenAt = seen[index] ?? null;
        if (lastSeenAt === null) return [];
        const id = key.slice(layout.consumers.length);
        const registration = decodeRegistration(registrations.get(layout.registration(id)));
        const {
          host = null,
          pid = null,
          concurrency = Number(value) || 1,
          startedAt = null,
          unavailable,
        } = registration;
        const running = Math.min(held.get(id) ?? 0, concurrency);
        return [
          {
            kind,
            name,
            session: lease.toString(16),
            host,
            pid,
            concurrency,
            running,
            startedAt,
            lastSeenAt,
            ...(registration.paused && { paused: true }),
            ...(unavailable && { unavailable: { ...unavailable, message: showText(unavailable.message) } }),
          },
        ];
      });
    });
    workers.push(...(await Promise.all(found)).flat());
  }
  return workers;
}

export async function countWorkers(store: Store, { consumers }: Layout, options: CallOptions): Promise<number> {
  return (await store.range(rangeRequest(consumers, { rangeEnd: prefixEnd(consumers), countOnly: true }), options))
    .count;
}

/** Returns the process of the consumer that holds a claim. Its host and process ID are null once it has begun to drain. */
export async function holderOf(
  store: Store,
  layout: Layout,
  claim: KeyValue,
  options: CallOptions,
): Promise<Pick<WorkerInfo, "session" | "host" | "pid">> {
  const [kv] = (await store.range(rangeRequest(layout.registration(claim.value)), options)).kvs;
  const { host = null, pid = null } = decodeRegistration(kv);
  return { session: claim.lease.toString(16), host, pid };
}

/** Keeps the fields that have the expected type, so that one damaged key does not hide the other workers. */
export function decodeRegistration(kv: KeyValue | undefined): Registration {
  try {
    const { host, pid, concurrency, startedAt, format, timeOrigin, threadId, paused, settings, unavailable } =
      JSON.parse(textOf(kv?.value ?? "{}")) as Record<string, unknown>;
    const numbers = Object.entries({ pid, concurrency, startedAt, format, timeOrigin, threadId }).filter(
      ([, value]) => typeof value === "number",
    );
    return {
      ...Object.fromEntries(numbers),
      ...(typeof host === "string" && { host }),
      ...(typeof settings === "string" && { settings }),
      ...(paused === true && { paused }),
      ...decodeOutage(unavailable),
    };
  } catch {
    return {};
  }
}

function decodeOutage(stored: unknown): Pick<Registration, "unavailable"> {
  const { code, message, since } = (stored ?? {}) as Record<string, unknown>;
  const isValid = typeof code === "string" && typeof message === "string" && typeof since === "number";
  return isValid ? { unavailable: { code, message, since } } : {};
}

/** Returns the number of claims by consumer ID. */
async function countClaims(store: Store, layout: Layout, ctx: OperationContext): Promise<Map<ByteString, number>> {
  const counts = new Map<ByteString, number>();
  const request = rangeRequest(layout.allClaims, { rangeEnd: prefixEnd(layout.allClaims), limit: CLAIMS_PER_READ });
  for await (const { kvs } of readPages(store, request, ctx))
    for (const { value } of kvs) counts.set(value, (counts.get(value) ?? 0) + 1);
  return counts;
}

/** Returns null if the lease has expired. A new leader renews all leases, which also counts as a renewal. */
async function lastRenewal(store: Store, lease: LeaseId, ctx: OperationContext): Promise<number | null> {
  try {
    const { ttlSeconds, grantedTtlSeconds } = await ctx.race(store.leaseState(lease, false, ctx.callOptions()));
    if (ttlSeconds < 0) return null;
    // The remaining time is rounded down.
    return Math.floor(store.clock.wallClock()) - 1_000 * Math.max(0, grantedTtlSeconds - ttlSeconds - 1);
  } catch (error) {
    if (hasCode(error, "LEASE_NOT_FOUND")) return null;
    throw error;
  }
}
