/** Breaks and replaces the chat's processes, one at a time, and measures how long messages wait. */
import { randomInt } from "node:crypto";
import { allReady, type Supervised, say } from "../../methods/support/supervised.ts";
import { until } from "../../methods/support/until.ts";
import type { System } from "./system.ts";
import type { Traffic } from "./traffic.ts";

const FAULTS: Readonly<Record<string, (system: System) => Promise<void>>> = {
  async kill(system) {
    await choose(system, "kill").restart("SIGKILL");
  },
  async freeze(system) {
    const target = choose(system, "freeze");
    target.signal("SIGSTOP");
    // It resumes as a former owner, with requests that it has not answered.
    await until(`the rooms of ${target.name} to move`, async () =>
      (await system.rooms()).every(({ owner }) => owner !== null && owner !== target.name),
    );
    target.signal("SIGCONT");
  },
  async add(system) {
    const added = system.add();
    say(`add ${added.name}`);
    await allReady([added]);
  },
  async stop(system) {
    await system.stop(choose(system, "stop"));
  },
};

function choose({ owners }: System, fault: string): Supervised {
  const target = [...owners][randomInt(owners.size)] as Supervised;
  say(`${fault} ${target.name}`);
  return target;
}

/** Runs whole rounds of all faults, at least one, for `seconds`. Returns the longest wait of a message after each. */
export async function injectFaults(system: System, traffic: Traffic, seconds: number): Promise<Map<string, number>> {
  const end = performance.now() + 1_000 * seconds;
  // Windows has no SIGSTOP.
  const faults = Object.entries(FAULTS).filter(([fault]) => fault !== "freeze" || process.platform !== "win32");
  const waits = new Map<string, number>();
  do {
    for (const [fault, inject] of faults) {
      await inject(system);
      // Until its TTL ends, a killed process still appears to have its share, so wait for messages first.
      const firstMs = await traffic.recovered();
      await system.balanced();
      const waitMs = Math.max(firstMs, await traffic.recovered());
      say(`  the longest wait of a message was ${(waitMs / 1_000).toFixed(1)} s`);
      waits.set(fault, Math.max(waitMs, waits.get(fault) ?? 0));
    }
  } while (performance.now() < end);
  return waits;
}
