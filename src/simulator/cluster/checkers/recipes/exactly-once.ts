/**
 * Checks that updates to counters and atomic values are applied exactly once. The final value must contain each
 * acknowledged update once, each update with an unknown outcome at most once, no rejected update, and nothing else.
 *
 * The returned values must also form a total order in which each value contains all earlier ones. The value that a call
 * returns must include every update that was acknowledged before that call was invoked (linearizability of a grow-only
 * register).
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import { BASE } from "../../recipes/counter-operations.ts";
import type { Change, RecipeChecker } from "../../recipes/history.ts";
import { quoted, violation } from "../describe.ts";
import { groupBy } from "./describe.ts";

const NAME = "exactly once";

export const exactlyOnce: RecipeChecker = {
  name: NAME,
  source: "client/coordination/exactly-once-key.ts, exactly-once-writer.ts; Jepsen, jetcd 0.8.2; Herlihy and Wing 1990",
  check({ changes }, reference) {
    for (const [key, keyChanges] of groupBy(changes, (change) => change.key)) {
      const found = checkSum(key, keyChanges, reference) ?? checkOrder(key, keyChanges);
      if (found !== null) return found;
    }
    return null;
  },
};

function checkSum(key: string, changes: readonly Change[], reference: ReferenceHistory): Violation | null {
  const times = countChanges(key, lastValue(key, reference));
  for (const change of changes) {
    const count = times.get(change.sequence) ?? 0;
    times.delete(change.sequence);
    const max = change.outcome === "refused" ? 0 : 1;
    const min = change.outcome === "acknowledged" ? 1 : 0;
    if (count >= min && count <= max) continue;
    return violation(NAME, `${changeText(change)} was made ${count} times`);
  }
  const [unexpected] = times.keys();
  if (unexpected !== undefined)
    return violation(NAME, `${quoted(key)} contains change ${unexpected}, which no client made`);
  return null;
}

function checkOrder(key: string, changes: readonly Change[]): Violation | null {
  const results = changes
    .filter(({ reported }) => reported !== null)
    .map((change) => ({ change, included: new Set(countChanges(key, change.reported ?? "").keys()) }))
    .sort((a, b) => a.included.size - b.included.size);
  for (const [at, { change, included }] of results.entries()) {
    if (!included.has(change.sequence))
      return violation(NAME, `${changeText(change)} returned a value that does not include it`);
    const before = results[at - 1];
    if (before === undefined) continue;
    if (before.change.reported === change.reported)
      return violation(NAME, `${changeText(change)} and ${changeText(before.change)} returned the same value`);
    const missing = [...before.included].find((token) => !included.has(token));
    if (missing === undefined) continue;
    const sentence = `${changeText(change)} and ${changeText(before.change)} returned values of which neither contains the other`;
    return violation(NAME, sentence, [`${missing} is in the second, not in the first`]);
  }
  const returned = changes
    .filter(({ outcome }) => outcome === "acknowledged")
    .sort((a, b) => (a.returned?.order ?? 0) - (b.returned?.order ?? 0));
  for (const { change, included } of results) {
    for (const earlier of returned) {
      if (earlier.returned === null || earlier.returned.order > change.invoked.order) break;
      if (included.has(earlier.sequence)) continue;
      return violation(
        NAME,
        `${changeText(change)} returned a value without ${changeText(earlier)} which had completed earlier`,
      );
    }
  }
  return null;
}

function changeText({ program, key, sequence, outcome }: Change): string {
  return `change ${sequence} of ${quoted(key)} by ${program}, which is ${outcome},`;
}

function lastValue(key: string, { changes }: ReferenceHistory): string {
  let last = "";
  const parts = new Map<string, string>();
  for (const { events } of changes) {
    for (const { kv } of events) {
      if (kv.key === key) last = kv.value;
      // The event of a deletion has an empty value, which counts as 0.
      else if (kv.key.startsWith(`${key}/`)) parts.set(kv.key, kv.value.replace(/ .*/, ""));
    }
  }
  if (!last.startsWith("per-writer")) return last;
  return String([last.replace(/.*:/, ""), ...parts.values()].reduce((sum, text) => sum + BigInt(text), 0n));
}

/**
 * Returns how often each change occurs in a value. In a counter, digit n in base `BASE` counts change n. An atomic
 * value is a list of change numbers.
 */
function countChanges(key: string, value: string): Map<number, number> {
  const times = new Map<number, number>();
  if (key.startsWith("value/")) {
    for (const text of value.split(",").slice(0, -1)) times.set(Number(text), 1 + (times.get(Number(text)) ?? 0));
    return times;
  }
  let rest = BigInt(value);
  for (let token = 0; rest > 0n; token++, rest /= BASE) if (rest % BASE > 0n) times.set(token, Number(rest % BASE));
  return times;
}
