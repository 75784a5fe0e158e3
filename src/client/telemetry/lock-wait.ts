/** Records the time spent waiting for locks in the histogram `quorate.lock.wait.duration`. */
import type { Clock } from "../../environment.ts";
import { errorType, OTHER, withoutIds } from "./attributes.ts";
import { LOCK_WAIT, MAX_NAMES } from "./instruments.ts";
import { TimingSeries, timingTarget } from "./meter.ts";
import { guarded } from "./registry.ts";

export interface TimedLock {
  readonly clock: Clock;
  /** The name of the lock's backend. The default, "quorate", is also used for etcd. */
  readonly backend?: string;
  readonly kind: "lock" | "readWriteLock" | "semaphore" | "multiLock";
  readonly name?: string;
}

const reportedNames = new WeakMap<object, Set<string>>();

/** Records the time until `acquiring` settles, and returns the same promise. */
export function timeLockWait<T>(lock: TimedLock, acquiring: Promise<T>): Promise<T> {
  const target = timingTarget();
  if (target === undefined) return acquiring;
  const { clock, backend = "quorate", kind, name } = lock;
  const startedAt = clock.now();
  const record = (outcome: Readonly<Record<string, string>>): void => {
    const names = reportedNames.get(target) ?? new Set();
    reportedNames.set(target, names);
    new TimingSeries(LOCK_WAIT, {
      "quorate.backend": backend,
      "quorate.lock.kind": kind,
      ...(name === undefined ? {} : { "quorate.lock.name": boundedName(names, name) }),
      ...outcome,
    }).record(clock.now() - startedAt);
  };
  acquiring.then(
    () => guarded(() => record({})),
    (error: unknown) => guarded(() => record({ "error.type": errorType(error) })),
  );
  return acquiring;
}

function boundedName(names: Set<string>, name: string): string {
  const pattern = withoutIds(name);
  if (names.size < MAX_NAMES) names.add(pattern);
  return names.has(pattern) ? pattern : OTHER;
}
