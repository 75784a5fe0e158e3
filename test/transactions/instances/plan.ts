/** The random choices of a run: its faults and its transactions. */
import type * as core from "../../../src/core.ts";
import { type Seeded, seeded } from "../../support/seeded.ts";

export type Library = typeof core;

/** The base rate of each fault, in percent of the requests or statements. */
const RATES = {
  reroute: 20,
  /** The proxy discards a response, and sends the request to another instance, as nginx's `proxy_next_upstream` does. */
  retry: 25,
  duplicate: 25,
  /** All requests of a transaction so far are sent again, in order. */
  replay: 10,
  delay: 10,
  loseRequest: 10,
  loseResponse: 15,
  restart: 4,
  slowStatement: 10,
  failedStatement: 10,
  /** A call writes, and then throws. */
  failedCall: 10,
  /** The proxy holds every copy of a sole participant's commit, for a moment or beyond the transaction's timeout. */
  heldCommit: 30,
  /** A call writes, and then takes longer than a short timeout. */
  slowCall: 20,
  /** The proxy loses the response to every copy of a call whose error the application catches. */
  silentCall: 30,
};
export type Fault = keyof typeof RATES;
export const FAULTS = Object.keys(RATES) as Fault[];

export interface Dice extends Seeded {
  /** Decides whether to inject this fault now. `weight` multiplies its rate. */
  fault(name: Fault, weight?: number): boolean;
  stopFaults(): void;
  readonly injected: ReadonlySet<Fault>;
}

/** Each seed enables its own subset of the faults, since one fault can hide another. */
export function diceOf(seed: number, faults: readonly Fault[]): Dice {
  const random = seeded(seed);
  const rates = new Map(faults.map((name) => [name, RATES[name] * random.pick([0, 0.3, 1])]));
  const injected = new Set<Fault>();
  return {
    ...random,
    injected,
    fault: (name, weight = 1) => {
      const isDue = rates.has(name) && random.below(1_000) < 10 * weight * (rates.get(name) ?? 0);
      if (isDue) injected.add(name);
      return isDue;
    },
    stopFaults: () => rates.clear(),
  };
}

export const SERVICES = ["bank", "wallet"] as const;

export interface Call {
  readonly service: string;
  readonly row: string;
  /** `read` changes nothing, and `refuse` throws before it changes anything. */
  readonly path: "insert" | "read" | "refuse";
  /** Whether the application continues after an error. */
  readonly isCaught: boolean;
  readonly timeoutMs: number;
}

export interface Plan {
  readonly protocol: "2pc" | "3pc";
  readonly startMs: number;
  readonly isConcurrent: boolean;
  readonly calls: readonly Call[];
}

export function planTransaction(number: number, random: Seeded): Plan {
  const services = random.below(3) === 0 ? [random.pick(SERVICES)] : SERVICES;
  const catches = random.below(3) === 0;
  return {
    protocol: random.pick(["2pc", "2pc", "3pc"]),
    startMs: random.below(3_000),
    isConcurrent: random.below(3) === 0,
    calls: Array.from({ length: services.length + random.below(3) }, (_, index) => ({
      service: services[index % services.length],
      row: `${number}.${index}`,
      path: random.below(6) > 0 ? "insert" : random.pick(catches ? ["read", "refuse"] : ["read"]),
      isCaught: catches,
      timeoutMs: catches ? random.pick([300, 5_000]) : 10_000,
    })),
  };
}
