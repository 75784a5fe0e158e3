/** What is measured of a subject, each for a number of seconds. */

import { setTimeout as delay } from "node:timers/promises";
import { type Sample, sample } from "../sample.ts";
import type { Client, Release, Subject } from "./subject.ts";

export interface Workload {
  readonly name: string;
  /** Null: the subject does not have it. */
  run(subject: Subject, seconds: number): Promise<Sample | null>;
}

/** Done before it counts, each client. */
const WARM_UP = 5;
/** For a candidate that waits to begin to watch. */
const SETTLE_MS = 20;

type Operation = () => Promise<void>;

/** Each of a number of clients does something over and over. @param acts what one client does at once, by its number */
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

/** Does all of them over and over. */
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

/** One resigns while another waits: how long until that one leads. */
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

/** Every client has a lock of its own: many calls at once, so that all that runs is soon compiled. */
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
