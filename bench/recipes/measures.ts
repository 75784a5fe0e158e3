/** The workloads of the recipes benchmark. Each runs for a given number of seconds. */

import { setTimeout as delay } from "node:timers/promises";
import { type Sample, sample } from "../sample.ts";
import type { Client, Release, Subject } from "./subject.ts";

export interface Workload {
  readonly name: string;
  /** Resolves with null if the subject does not support the workload. */
  run(subject: Subject, seconds: number): Promise<Sample | null>;
}

/** The number of untimed warm-up iterations of each loop. */
const WARM_UP = 5;
/** The time allowed for a waiting candidate to start its watch. */
const SETTLE_MS = 20;

type Operation = () => Promise<void>;

/**
 * Creates a workload in which each of `clients` clients repeats its operations in a loop.
 * @param operationsOf returns the operations that one client runs concurrently, or null if they are unsupported
 */
function concurrentWorkload(
  name: string,
  clients: number,
  operationsOf: (client: Client) => readonly Operation[] | null,
): Workload {
  return {
    name,
    run: async (subject, seconds) => {
      const all: Client[] = [];
      try {
        for (let n = 0; n < clients; n++) all.push(await subject.client());
        const loops: Operation[] = [];
        for (const client of all) {
          const operations = operationsOf(client);
          if (operations === null) return null;
          loops.push(...operations);
        }
        return await measureLoops(loops, seconds);
      } finally {
        await Promise.all(all.map((client) => client.close()));
      }
    },
  };
}

/** Repeats each operation in its own concurrent loop for `seconds`, and returns the throughput and latency. */
export async function measureLoops(loops: readonly Operation[], seconds: number): Promise<Sample> {
  await Promise.all(
    loops.map(async (operation) => {
      for (let n = 0; n < WARM_UP; n++) await operation();
    }),
  );
  const times: number[] = [];
  const startedAt = performance.now();
  const end = startedAt + 1_000 * seconds;
  await Promise.all(
    loops.map(async (operation) => {
      while (performance.now() < end) {
        const started = performance.now();
        await operation();
        times.push(performance.now() - started);
      }
    }),
  );
  return sample(times, performance.now() - startedAt);
}

function acquireAndRelease(
  acquire: ((name: string) => Promise<Release>) | null,
  name: string,
): readonly Operation[] | null {
  if (acquire === null) return null;
  return [
    async () => {
      const release = await acquire(name);
      await release();
    },
  ];
}

/** Measures the time from a leader's resignation until the waiting candidate is elected. */
const leadershipTransfer: Workload = {
  name: "election, hand-over",
  run: async (subject, seconds) => {
    const [one, other] = [await subject.client(), await subject.client()];
    try {
      if (one.election === null || other.election === null) return null;
      const elections = [one.election, other.election] as const;
      const times: number[] = [];
      const end = performance.now() + 1_000 * seconds;
      let resign = await elections[0].campaign("bench");
      for (let round = 1; times.length <= WARM_UP || performance.now() < end; round++) {
        const next = elections[round % 2 === 1 ? 1 : 0];
        const elected = next.campaign("bench");
        while ((await next.candidateCount("bench")) < 2) await delay(1);
        await delay(SETTLE_MS);
        const started = performance.now();
        const resigned = resign();
        resign = await elected;
        times.push(performance.now() - started);
        await resigned;
      }
      await resign();
      const counted = times.slice(WARM_UP);
      return sample(
        counted,
        counted.reduce((all, time) => all + time, 0),
      );
    } finally {
      await Promise.all([one.close(), other.close()]);
    }
  },
};

export const UNCONTENDED = "lock, 1 client";

/**
 * A counter that gives each warm-up client its own lock name, so that many calls run concurrently and the JIT compiler
 * optimizes the code quickly.
 */
let warmUpLocks = 0;
export const WARM_UP_WORKLOAD: Workload = concurrentWorkload("warm-up", 8, ({ lock }) =>
  acquireAndRelease(lock, `warm-up ${warmUpLocks++}`),
);

export const workloads: readonly Workload[] = [
  concurrentWorkload(UNCONTENDED, 1, ({ lock }) => acquireAndRelease(lock, "alone")),
  concurrentWorkload("lock, 8 clients", 8, ({ lock }) => acquireAndRelease(lock, "among 8")),
  concurrentWorkload("lock, 64 clients", 64, ({ lock }) => acquireAndRelease(lock, "among 64")),
  concurrentWorkload("semaphore, 1 client", 1, ({ permit }) => acquireAndRelease(permit, "alone")),
  concurrentWorkload("semaphore, 8 clients", 8, ({ permit }) => acquireAndRelease(permit, "among 8")),
  concurrentWorkload("counter, 1 client", 1, ({ add }) => (add === null ? null : [() => add("alone")])),
  concurrentWorkload("counter, 8 clients", 8, ({ add }) => (add === null ? null : [() => add("among 8")])),
  concurrentWorkload("counter, 64 adds at once", 1, ({ addHighRate: add }) =>
    add === null ? null : Array.from({ length: 64 }, () => () => add("high rate")),
  ),
  leadershipTransfer,
];
