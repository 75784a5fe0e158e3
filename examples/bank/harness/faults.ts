/** Breaks the processes of the bank or the auction, one at a time, and measures how long the traffic pauses. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Quorate, RemoteStore } from "quorate";
import { type Supervised, say } from "../../methods/support/supervised.ts";
import { until } from "../../methods/support/until.ts";
import type { System } from "./system.ts";
import type { Traffic } from "./traffic.ts";

/** Longer than an instance's session, so that it resumes as a former owner and coordinator. */
const FREEZE_MS = 7_000;

const ACTIONS: Readonly<Record<string, (target: Supervised) => Promise<void>>> = {
  kill: (target) => target.restart("SIGKILL"),
  // Windows has no SIGSTOP, and its SIGTERM cannot be handled.
  ...(process.platform !== "win32" && {
    freeze: (target: Supervised) => target.freeze(FREEZE_MS),
    redeploy: (target: Supervised) => target.restart("SIGTERM"),
  }),
};
export const FAULTS: readonly string[] = Object.keys(ACTIONS);

interface Targets {
  readonly q: Quorate;
  /** By kind. Every second round hits the leader of the kinds "member" and "instance". */
  readonly processes: Readonly<Record<string, readonly Supervised[]>>;
}

/** Continues for `seconds`, and until each fault has hit each kind of process. Returns the longest pause after each. */
export async function injectFaults(
  system: Targets,
  traffic: Pick<Traffic, "recovered">,
  seconds: number,
  only: string | undefined,
): Promise<Map<string, number>> {
  const end = performance.now() + 1_000 * seconds;
  const actions = Object.entries(ACTIONS).filter(([action]) => action === (only ?? action));
  const kinds = Object.entries(system.processes).filter(([, processes]) => processes.length > 0);
  const pauses = new Map<string, number>();
  for (let round = 0; ; round++) {
    for (const [action, inject] of actions) {
      for (const [kind, processes] of kinds) {
        if (round > 0 && performance.now() >= end) return pauses;
        await sleep(randomInt(300));
        const leader = round % 2 === 0 ? await leaderOf(system, kind) : undefined;
        const target = processes.find(({ name }) => name === leader) ?? processes[randomInt(processes.length)];
        if (target === undefined) throw new Error(`there is no ${kind}`);
        const role = kind === "member" ? "the cluster's leader" : "the auditor";
        say(`${action} ${target.name}${target.name === leader ? `, ${role}` : ""}`);
        await inject(target);
        const pauseMs = await traffic.recovered();
        say(`  the traffic paused for ${(pauseMs / 1_000).toFixed(1)} s`);
        const fault = `${action} ${kind}`;
        pauses.set(fault, Math.max(pauseMs, pauses.get(fault) ?? 0));
      }
    }
  }
}

/** Replaces every instance in turn, and returns the longest pause. */
export async function deploy({ processes }: System, traffic: Traffic): Promise<number> {
  for (const instance of processes.instance) {
    say(`redeploy ${instance.name}`);
    await instance.restart("SIGTERM");
  }
  return await traffic.recovered();
}

async function leaderOf({ q }: Targets, kind: string): Promise<string | undefined> {
  if (kind !== "member" && kind !== "instance") return undefined;
  return await until(`a leader among the ${kind}s`, async () => {
    if (kind === "instance") return (await q.election("auditor").leader())?.value;
    const { members, leader } = await (q.store as RemoteStore).clusterStatus();
    return members.find(({ id }) => id === leader)?.name;
  });
}
