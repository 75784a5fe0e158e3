/** Records the time spent waiting for locks in the histogram `quorate.lock.wait.duration`. */
import type { Histogram, MeterProvider } from "@opentelemetry/api";
import type { Clock } from "../../environment.ts";
import { errorType, OTHER } from "./attributes.ts";
import { guarded, registry, SCOPE } from "./registry.ts";

export interface TimedLock {
  readonly clock: Clock;
  /** The name of the lock's backend. The default, "quorate", is also used for etcd. */
  readonly backend?: string;
  readonly kind: "lock" | "readWriteLock" | "semaphore" | "multiLock";
  readonly name?: string;
}

interface Instrument {
  readonly histogram: Histogram;
  readonly names: Set<string>;
}

const MAX_NAMES = 100;
const BUCKETS = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];
/** Matches a UUID, long hexadecimal string or number that forms a whole word in a lock name. */
const ID = /(?<![a-z\d])(?:[a-f\d]{8}(?:-[a-f\d]{4}){3}-[a-f\d]{12}|[a-f\d]{12,}|\d+)(?![a-z\d])/gi;

const instruments = new WeakMap<MeterProvider, Instrument>();

/** Records the time until `acquiring` settles, and returns the same promise. */
export function timeLockWait<T>(lock: TimedLock, acquiring: Promise<T>): Promise<T> {
  const provider = registry().metrics;
  if (provider === undefined) return acquiring;
  const { clock, backend = "quorate", kind, name } = lock;
  const startedAt = clock.now();
  const record = (outcome: Readonly<Record<string, string>>): void => {
    const { histogram, names } = instrumentOf(provider);
    histogram.record((clock.now() - startedAt) / 1_000, {
      "quorate.backend": backend,
      "quorate.lock.kind": kind,
      ...(name === undefined ? {} : { "quorate.lock.name": boundedName(names, name) }),
      ...outcome,
    });
  };
  acquiring.then(
    () => guarded(() => record({})),
    (error: unknown) => guarded(() => record({ "error.type": errorType(error) })),
  );
  return acquiring;
}

function boundedName(names: Set<string>, name: string): string {
  const pattern = name.replace(ID, "*");
  if (names.size < MAX_NAMES) names.add(pattern);
  return names.has(pattern) ? pattern : OTHER;
}

function instrumentOf(provider: MeterProvider): Instrument {
  const instrument = instruments.get(provider) ?? {
    names: new Set<string>(),
    histogram: provider.getMeter(SCOPE).createHistogram("quorate.lock.wait.duration", {
      description: "Time until a lock was acquired or the call failed",
      unit: "s",
      advice: { explicitBucketBoundaries: BUCKETS },
    }),
  };
  instruments.set(provider, instrument);
  return instrument;
}
