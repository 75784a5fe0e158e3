/** Asks an owner through the directory itself whether it is alive, and displaces one that does not respond. */
import { join } from "node:path";
import { nodeClock, sleep } from "../clock.ts";
import type { Claim } from "./claim.ts";
import { type Claimant, createEntry, DISPLACED_NAME, namesIn, PROBE_NAME, removeEntry } from "./entries.ts";

/** How often an owner looks for probes. */
export const RESPONSE_INTERVAL_MS = 1_000;
/** For how long after it began to look for probes an owner can be sure that it has no successor. */
export const OWNERSHIP_MS = 2_500;
const PROBE_MS = 3_000;
const POLL_MS = 100;

/** Returns true if an owner responds. Otherwise removes the entries of `suspects`, unless `keepStale` is set. */
export async function probeOwner(own: Claim, suspects: readonly Claimant[], keepStale: boolean): Promise<boolean> {
  const { directory } = own;
  const probe = `${own.name}.probe`;
  await createEntry(join(directory, probe));
  try {
    const startedAt = nodeClock.now();
    for (let waitMs = PROBE_MS; nodeClock.now() - startedAt < waitMs;) {
      await sleep(POLL_MS);
      const names = await namesIn(directory);
      if (!names.includes(probe)) return true;
      // Of two processes that start together, the one with the greater name waits longer, and finds its claim removed.
      if (names.some((name) => PROBE_NAME.test(name) && name < probe)) waitMs = PROBE_MS + RESPONSE_INTERVAL_MS;
    }
    if (keepStale || (await own.state()) === "removed") return false;
    await createEntry(join(directory, DISPLACED_NAME));
    for (const path of suspects.flatMap(({ paths }) => paths)) await removeEntry(path);
    // An owner that responded at the last moment may still serve reads.
    if (!(await namesIn(directory)).includes(probe)) await sleep(PROBE_MS);
    return false;
  } finally {
    await removeEntry(join(directory, probe));
  }
}
