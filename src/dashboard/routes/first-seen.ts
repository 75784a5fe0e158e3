/** Remembers when each finding first appeared, so that its time survives a reload of the page. */
import type { Quorate } from "../../index.ts";

/** After a longer time without a check, a finding is likely to be another incident with the same subject. */
const REMEMBER_MS = 900_000;
const MAX_REMEMBERED = 200;

type Sightings = Map<string, { readonly firstAt: number; readonly lastAt: number }>;

interface Checked {
  readonly name: string;
  readonly findings: readonly { readonly subject: string }[];
  readonly unknown: string | null;
}

/** By client, then by check, then by subject. */
const memories = new WeakMap<Quorate, Map<string, Sightings>>();

export function withFirstSeen<Check extends Checked>(q: Quorate, check: Check): Check {
  const now = q.store.clock.wallClock();
  const memory = memories.get(q) ?? new Map<string, Sightings>();
  memories.set(q, memory);
  const before: Sightings = new Map(
    [...(memory.get(check.name) ?? [])].filter(([, { lastAt }]) => now - lastAt <= REMEMBER_MS),
  );
  const after: Sightings = new Map();
  const findings = check.findings.map((finding) => {
    const firstAt = before.get(finding.subject)?.firstAt ?? now;
    after.set(finding.subject, { firstAt, lastAt: now });
    return { ...finding, firstSeenAt: firstAt };
  });
  // A check that has not read everything does not show that a finding has ended.
  for (const [subject, sighting] of check.unknown === null ? [] : before)
    if (!after.has(subject) && after.size < MAX_REMEMBERED) after.set(subject, sighting);
  memory.set(check.name, after);
  return { ...check, findings };
}
