/** Counts the locks or elections that are in use, and describes the most contended ones. */
import { hasCode } from "../../../client/context/operation-context.ts";
import { readReadable } from "../../../incidents/readable.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { Context } from "../route.ts";
import { getLock, type LockKind } from "./locks.ts";
import { truncate } from "./payload.ts";

export interface HolderSummary {
  readonly kind: LockKind;
  readonly name: string;
  /** The first holder's label, or else its lease. Null if there is no holder. */
  readonly holder: string | null;
  readonly holders: number;
  readonly waiters: number;
}

interface LockSurvey {
  /** Those with the most holders and waiters. */
  readonly rows: readonly HolderSummary[];
  readonly count: number;
  readonly isLowerBound: boolean;
}

const MAX_KEYS = 2_000;
const MAX_DESCRIBED = 10;

export async function surveyLocks(kind: LockKind, context: Context): Promise<LockSurvey> {
  const prefix = `${kind}/`;
  const { kvs, more } = await readReadable(prefix, { limit: MAX_KEYS, keysOnly: true }, context);
  const claims = new Map<string, number>();
  for (const { key } of kvs) {
    const end = key.indexOf("//", prefix.length);
    // A semaphore's limit stays after its last permit is released.
    if (end <= prefix.length || (kind === "semaphore" && key.slice(end) === "//limit")) continue;
    const name = textOf(key.slice(prefix.length, end));
    claims.set(name, (claims.get(name) ?? 0) + 1);
  }
  const largest = [...claims].sort(([, a], [, b]) => b - a).slice(0, MAX_DESCRIBED);
  const rows = (await Promise.all(largest.map(([name]) => summaryOf(kind, name, context)))).flat();
  return { rows, count: claims.size - largest.length + rows.length, isLowerBound: more };
}

async function summaryOf(kind: LockKind, name: string, context: Context): Promise<HolderSummary[]> {
  // An application's own keys under the prefix can have a name that is not valid, and a role may cover only some keys of a name.
  const view = await getLock.run({ kind, name }, context).catch((error: unknown) => {
    if (hasCode(error, "INVALID_ARGUMENT", "PERMISSION_DENIED")) return null;
    throw error;
  });
  if (view === null || view.claims.length === 0) return [];
  const first = view.claims.find(({ holds }) => holds);
  const holder = first === undefined ? null : truncate(first.label ?? "") || `lease ${first.lease}`;
  return [{ kind, name, holder, holders: view.holders, waiters: view.waiters }];
}
