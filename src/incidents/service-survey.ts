/** Reads the registry, and remembers its services, because one whose instances have all expired leaves no key. */
import { instancesByService } from "../client/discovery/registry/instance-snapshot.ts";
import { ALL_SERVICES, parseServiceKey } from "../client/discovery/registry/keys.ts";
import type { Instance, Quorate } from "../index.ts";
import { byteStringOfText } from "../shared/wire/byte-string.ts";
import type { CheckContext } from "./context.ts";
import { readReadable } from "./readable.ts";

export interface MissingService {
  readonly name: string;
  /** When this dashboard last saw an instance, in Unix milliseconds. */
  readonly lastSeenAt: number;
}

interface Survey {
  /** Without a service that was read only in part. */
  readonly services: ReadonlyMap<string, readonly Instance[]>;
  readonly missing: readonly MissingService[];
  readonly isTruncated: boolean;
}

export const MAX_SERVICE_KEYS = 2_000;
const REMEMBER_MS = 900_000;
const MAX_REMEMBERED = 500;
const MAX_NAME = 256;

/** By client, so that no visitor learns a name through another user's permissions. */
const memories = new WeakMap<Quorate, Map<string, { readonly at: number; readonly isMissing: boolean }>>();

export async function surveyServices(context: CheckContext): Promise<Survey> {
  const { q } = context;
  const all = await readReadable(ALL_SERVICES, { limit: MAX_SERVICE_KEYS }, context);
  const services = new Map(instancesByService(all.kvs));
  const lastKey = all.more ? (all.kvs.at(-1)?.key ?? "") : null;
  if (lastKey !== null) services.delete(parseServiceKey(lastKey)?.service ?? "");

  const now = q.store.clock.wallClock();
  const seen = memories.get(q) ?? new Map<string, { at: number; isMissing: boolean }>();
  memories.set(q, seen);
  for (const [name, { at }] of seen) {
    // `0` follows `/`, so this sorts after all keys of the service.
    const wasRead = lastKey === null || `${ALL_SERVICES}${byteStringOfText(name)}/0` < lastKey;
    if (!wasRead || now - at > REMEMBER_MS) seen.delete(name);
    else seen.set(name, { at, isMissing: true });
  }
  for (const name of services.keys()) {
    if (seen.has(name) || (seen.size < MAX_REMEMBERED && name.length <= MAX_NAME))
      seen.set(name, { at: now, isMissing: false });
  }
  return { services, missing: missingServices(q), isTruncated: all.more };
}

/** The services that had no instance in the last survey. */
export function missingServices(q: Quorate): MissingService[] {
  return [...(memories.get(q) ?? [])].flatMap(([name, { at, isMissing }]) =>
    isMissing ? [{ name, lastSeenAt: at }] : [],
  );
}
