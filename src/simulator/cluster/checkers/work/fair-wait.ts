/**
 * Checks the bound of `perKey.fair`: between a new key's task entering its backlog and its claim, at most three tasks per
 * handler are claimed, besides those of other new keys. That also applies to each retry and snooze.
 */
import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { Coverage } from "../../coverage.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { FAIR_TYPE, MEASURED_KEY_PREFIX } from "../../work/history.ts";
import { violation } from "../describe.ts";

const PREFIX = `task/${FAIR_TYPE}//`;
const TASKS_PER_HANDLER = 3;

export function checkFairWait(reference: ReferenceHistory, handlers: number, coverage: Coverage): Violation | null {
  const claims = lifetimesUnder(reference, `${PREFIX}c/`);
  const arrivals = lifetimesUnder(reference, `${PREFIX}v/`).filter(({ key }) => !key.startsWith(`${PREFIX}v/busy/`));
  const ofNewKeys = new Set(arrivals.map(({ key }) => messageIdOf(key)));
  for (const { key, created } of arrivals) {
    if (!key.startsWith(`${PREFIX}v/${MEASURED_KEY_PREFIX}`)) continue;
    const later = claims
      .filter((claim) => claim.created.revision > created.revision)
      .map((claim) => messageIdOf(claim.key));
    const ahead = later.slice(0, later.indexOf(messageIdOf(key))).filter((id) => !ofNewKeys.has(id)).length;
    coverage.hit("tasks: wait of a new key checked");
    if (ahead <= TASKS_PER_HANDLER * handlers) continue;
    return violation(
      "fair wait",
      `${key}, written at ${created.revision}, waited for ${ahead} tasks on ${handlers} handlers`,
    );
  }
  return null;
}
