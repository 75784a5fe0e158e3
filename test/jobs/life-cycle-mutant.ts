/** Changes one action of the life cycle of attempts, for `task-life-cycle.soak.test.ts`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

export const TABLE: string = readFileSync(
  new URL("../../src/work/handlers/attempts/life-cycle.ts", import.meta.url),
  "utf8",
);
const ANCHOR = "export function advance(";

/** Returns the source of a life cycle in which `event` causes the action `to` in place of `from`. */
export function tableWith(event: string, from: string, to: string): string {
  assert.ok(TABLE.includes(ANCHOR), `life-cycle.ts no longer contains "${ANCHOR}": update ANCHOR`);
  return `${TABLE.replace(ANCHOR, "function original(")}
    export function advance(phase, event, facts) {
      const next = original(phase, event, facts);
      return event === "${event}" && next?.action === "${from}" ? { ...next, action: "${to}" } : next;
    }`;
}
