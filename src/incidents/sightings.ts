/**
 * Tells an incident from a state that passes by itself, such as an election or a handover. The server remembers what it
 * has seen, so a reload of the page loses nothing.
 */

import type { Quorate } from "../index.ts";
import type { Finding } from "../work/operations.ts";

export interface Sighted extends Omit<Finding, "variant"> {
  /** When this client first saw it, in Unix milliseconds. */
  readonly firstSeenAt: number;
  /** False until it has been in every check for its `graceMs`. */
  readonly isIncident: boolean;
}

interface Sighting {
  readonly firstAt: number;
  readonly variant: string | undefined;
  /** When the variant was first seen. */
  readonly variantAt: number;
  readonly lastAt: number;
  readonly count: number;
  readonly isIncident: boolean;
}

/** Checks pause while no page is visible, so two of them can be far apart and show unrelated events. */
export const MIN_SIGHTINGS = 3;
/** After a longer time without a check, a finding is likely to be another incident with the same subject. */
const REMEMBER_MS = 900_000;
/** A finding that is not yet an incident starts again after this long. */
const MAX_GAP_MS = 30_000;
const MAX_REMEMBERED = 200;

/** By client, then by check, then by finding. */
const memories = new WeakMap<Quorate, Map<string, Map<string, Sighting>>>();

/** @param isComplete false if the check has not read everything, and so does not show that a finding has ended */
export function withSightings(q: Quorate, check: string, findings: readonly Finding[], isComplete: boolean): Sighted[] {
  const now = q.store.clock.wallClock();
  const memory = memories.get(q) ?? new Map<string, Map<string, Sighting>>();
  memories.set(q, memory);
  const before = new Map(
    [...(memory.get(check) ?? [])].filter(
      ([, seen]) => now - seen.lastAt <= (seen.isIncident ? REMEMBER_MS : MAX_GAP_MS),
    ),
  );
  const after = new Map<string, Sighting>();
  const sighted = findings.map(({ variant, ...finding }) => {
    const { subject, kind, graceMs } = finding;
    const name = `${kind} ${subject}`;
    const last = before.get(name);
    const { firstAt = now, count = 0 } = last ?? {};
    const variantAt = last !== undefined && last.variant === variant ? last.variantAt : now;
    const isIncident = graceMs === undefined || (count + 1 >= MIN_SIGHTINGS && now - firstAt >= graceMs);
    after.set(name, { firstAt, variant, variantAt, lastAt: now, count: count + 1, isIncident });
    return { ...finding, firstSeenAt: variantAt, isIncident };
  });
  for (const [name, sighting] of isComplete ? [] : before)
    if (!after.has(name) && after.size < MAX_REMEMBERED) after.set(name, sighting);
  memory.set(check, after);
  return sighted;
}
