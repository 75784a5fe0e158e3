/**
 * Recognizes a caller that waits for a lock, permit or leadership that it holds itself. It sends no request.
 *
 * A hold from `run()` belongs to the callback. One from `acquire()` belongs to the enclosing handler or callback, or else
 * to all other code of the client, in which case concurrent callers cannot be told apart.
 */
import type { Clock } from "../../environment.ts";
import { type CallerScope, callerScopes, runInCallerScope } from "../context/guesses/caller-scope.ts";
import { monitorWait, type WaitCause } from "../context/stuck-waits.ts";

interface OwnHold {
  /** Orders holds and waits. A caller cannot have been given a hold that was granted during its wait. */
  readonly sequence: number;
  scope: CallerScope | undefined;
  /** Whether `scope` is that of a `run()` callback, which ends with the hold. */
  endsScope: boolean;
  permits: number;
}

interface Resource {
  readonly holds: Set<OwnHold>;
  readonly waits: Set<{ readonly sequence: number; readonly scopes: readonly CallerScope[] }>;
}

/** How many of a semaphore's permits a caller waits for. */
export interface PermitDemand {
  readonly wanted: number;
  readonly limit: number;
}

const EXCLUSIVE: PermitDemand = { wanted: 1, limit: 1 };
const CONFIRM_MS = 20_000;

const resourcesByClient = new WeakMap<Clock, Map<string, Resource>>();
const ownHolds = new WeakMap<object, OwnHold>();
let sequence = 0;

/** Both sides of a read-write lock are one resource: even a second read waits for the first, behind a queued writer. */
function resourceName(description: string): string {
  return description.endsWith('"') ? description : description.replace(/ to (read|write)$/, "");
}

/** Records a hold until the returned function is called, once. */
export function trackHold(clock: Clock, description: string, hold: object): () => void {
  const resources = resourcesByClient.get(clock) ?? new Map<string, Resource>();
  resourcesByClient.set(clock, resources);
  const name = resourceName(description);
  const resource: Resource = resources.get(name) ?? { holds: new Set(), waits: new Set() };
  resources.set(name, resource);
  const own = { sequence: sequence++, scope: callerScopes()[0], endsScope: false, permits: 1 };
  ownHolds.set(hold, own);
  resource.holds.add(own);
  return () => {
    if (own.endsScope && own.scope !== undefined) own.scope.isActive = false;
    resource.holds.delete(own);
    if (resource.holds.size === 0) resources.delete(name);
  };
}

/** Records how many permits a hold has, and returns it. */
export function withPermits<H extends object>(hold: H, permits: number): H {
  const own = ownHolds.get(hold);
  if (own !== undefined) own.permits = permits;
  return hold;
}

/** Runs `use` as the only owner of `holds`. */
export function runAsHolder<T>(holds: Iterable<object>, use: () => T): T {
  const scope: CallerScope = { parent: callerScopes()[0], isActive: true };
  for (const hold of holds) {
    const own = ownHolds.get(hold);
    if (own === undefined) continue;
    own.scope = scope;
    own.endsScope = true;
  }
  return runInCallerScope(scope, use);
}

/** Monitors `waiting` if this client holds the resource, and returns the same promise. Call it before any `await`. */
export function monitorOwnHolds<T>(
  clock: Clock,
  description: string,
  waiting: Promise<T>,
  { wanted, limit }: PermitDemand = EXCLUSIVE,
): Promise<T> {
  const name = resourceName(description);
  const resource = resourcesByClient.get(clock)?.get(name);
  if (resource === undefined) return waiting;
  const wait = { sequence: sequence++, scopes: callerScopes() };
  resource.waits.add(wait);
  const monitor = monitorWait({ clock }, name, () => {
    const held = heldByWaiters(resource, wait.sequence);
    return held + wanted > limit ? deadlock(name, held, limit) : null;
  });
  const end = (): void => {
    resource.waits.delete(wait);
    monitor[Symbol.dispose]();
  };
  waiting.then(end, end);
  return waiting;
}

/** Counts the permits that were granted before a wait began, to callers that now wait for the same resource. */
function heldByWaiters({ holds, waits }: Resource, before: number): number {
  const waiting = new Set<CallerScope | undefined>([...waits].flatMap(({ scopes }) => scopes));
  let held = 0;
  for (const hold of holds) if (hold.sequence < before && waiting.has(hold.scope)) held += hold.permits;
  return held;
}

function deadlock(subject: string, held: number, limit: number): WaitCause {
  const share = limit === 1 ? "which this client holds itself" : `of whose ${limit} permits this client holds ${held}`;
  const message = `a call waits for ${subject}, ${share}; if the holder awaits that call, it never ends: ${remedyFor(subject)}`;
  return { code: "QUORATE_SELF_WAIT", subject, message, confirmMs: CONFIRM_MS };
}

function remedyFor(name: string): string {
  if (name.startsWith("lock")) return "release it first, or share one lock object with reentrant: true";
  if (name.startsWith("read-write")) return "release it first, because it is not reentrant and cannot be upgraded";
  if (name.startsWith("semaphore")) return "release them first, or acquire all permits in one call";
  return name.startsWith("double barrier") ? "call leave() first" : "call resign() first";
}
