/**
 * The faults that the chaos test injects. Each is undone before `inject` returns, but recovery may still be in
 * progress.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Seeded } from "../../support/seeded.ts";
import { type Bank, TTL_MS } from "./bank.ts";

/** Maximum time for which a killed server stays down. */
const MAX_DOWNTIME_MS = 1_500;
/** A pause of this length expires a worker's session, so that other workers resolve its in-doubt transactions. */
const BEYOND_LEASE_MS = 2 * TTL_MS;

export interface Fault {
  readonly name: string;
  /** Injects the fault and undoes it. Returns a description for the log. */
  inject(bank: Bank, random: Seeded): Promise<string>;
}

async function killAndRestart(
  server: { kill(): Promise<void>; restart(): Promise<void> },
  random: Seeded,
): Promise<string> {
  const downtimeMs = random.below(MAX_DOWNTIME_MS);
  await server.kill();
  await delay(downtimeMs);
  await server.restart();
  return `down for ${downtimeMs} ms`;
}

/** Ordered so that faults alternate between workers, databases and members. */
export const FAULTS: readonly Fault[] = [
  {
    name: "kill -9 of a worker",
    async inject(bank, random) {
      const worker = random.pick(bank.workers);
      await bank.replace(worker);
      return worker.name;
    },
  },
  {
    name: "kill -9 of MariaDB",
    inject: ({ mariadb }, random) => killAndRestart(mariadb, random),
  },
  {
    name: "kill -9 of the leader",
    async inject({ cluster }, random) {
      const leader = await cluster.leader();
      const downtimeMs = random.below(MAX_DOWNTIME_MS);
      await leader.end("SIGKILL");
      await delay(downtimeMs);
      leader.start();
      return `${leader.name}, down for ${downtimeMs} ms`;
    },
  },
  {
    name: "kill -9 of PostgreSQL",
    inject: ({ postgres }, random) => killAndRestart(postgres, random),
  },
  {
    name: "SIGSTOP of a worker until its session expires",
    async inject(bank, random) {
      const worker = random.pick(bank.workers);
      const frozenMs = BEYOND_LEASE_MS + random.below(1_000);
      worker.freeze();
      await delay(frozenMs);
      worker.thaw();
      return `${worker.name}, ${frozenMs} ms`;
    },
  },
  {
    name: "kill -9 of a worker and both databases",
    async inject(bank, random) {
      const worker = random.pick(bank.workers);
      const replacing = bank.replace(worker);
      await Promise.all([bank.postgres.kill(), bank.mariadb.kill()]);
      await delay(random.below(MAX_DOWNTIME_MS));
      await Promise.all([bank.postgres.restart(), bank.mariadb.restart(), replacing]);
      return worker.name;
    },
  },
  {
    name: "kill -9 of all members at once",
    async inject({ cluster }, random) {
      const downtimeMs = random.below(MAX_DOWNTIME_MS / 3);
      await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
      await delay(downtimeMs);
      for (const member of cluster.members) member.start();
      return `down for ${downtimeMs} ms`;
    },
  },
  {
    name: "kill -9 of all workers at once",
    async inject(bank) {
      await Promise.all([...bank.workers].map((worker) => bank.replace(worker)));
      return "";
    },
  },
];
