/** Looks for one defect: seed after seed until one shows it, then in how many of the next ones it shows. */
import type { Level, Mutant } from "./mutant.ts";
import { type Failure, SeedProcess } from "./seed-process.ts";
import type { Target } from "./target.ts";

export interface DetectOptions {
  readonly target: Target;
  /** The first seed is 1; at most this many. */
  readonly seeds: number;
  /** Seeds behind the one that showed it, for the rate. */
  readonly rateSeeds: number;
  readonly timeoutMs: number;
}

export interface Detection {
  readonly seed: number;
  readonly failure: Failure;
  /** Seconds of the processor until then. */
  readonly seconds: number;
  /** In how many of the `rateSeeds` behind it, too. */
  readonly repeatCount: number;
}

export interface MutantResult {
  readonly mutant: Mutant;
  readonly target: Target;
  /** Null: it escaped. */
  readonly detection: Detection | null;
  /** Seeds that failed, but do so without the defect, too. */
  readonly controlFailures: readonly number[];
  readonly seconds: number;
}

/** A patch that does not even run: no property was violated by what it meant to say. */
const BROKEN_PATCH = /ReferenceError|SyntaxError|is not a function/;

/** The program as it is, on the seeds that failed with a defect: what fails there as well is no find. */
export class Controls {
  readonly #timeoutMs: number;
  readonly #processes = new Map<string, SeedProcess>();
  readonly #results = new Map<string, Promise<Failure | null>>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  run(target: Target, seed: number): Promise<Failure | null> {
    const { level, engine, profile } = target;
    const name = `${level}/${engine}/${profile}/${seed}`;
    const known = this.#results.get(name);
    if (known !== undefined) return known;
    // One after the other: a process runs one seed at a time.
    const result = this.#last.then(() => this.#process(level).run(seed, target));
    this.#last = result.catch(() => null);
    this.#results.set(name, result);
    return result;
  }

  /** Seconds of the processor. */
  get cpuSeconds(): number {
    return [...this.#processes.values()].reduce((sum, process) => sum + process.cpuSeconds, 0);
  }

  stop(): void {
    for (const process of this.#processes.values()) process.stop();
  }

  #process(level: Level): SeedProcess {
    const known = this.#processes.get(level);
    if (known !== undefined) return known;
    const process = new SeedProcess({ mutant: null, level, timeoutMs: this.#timeoutMs });
    this.#processes.set(level, process);
    return process;
  }
}

/** @throws Error if nothing could be measured: see `SeedProcess.run`, or the patch is wrong in another way than it says */
export async function detect(mutant: Mutant, options: DetectOptions, controls: Controls): Promise<MutantResult> {
  const { target, seeds, rateSeeds, timeoutMs } = options;
  const process = new SeedProcess({ mutant, level: target.level, timeoutMs });
  const controlFailures: number[] = [];
  const runSeed = async (seed: number): Promise<Failure | null> => {
    const failure = await process.run(seed, target);
    if (failure === null) return null;
    if (BROKEN_PATCH.test(failure.message)) throw new Error(`its patch does not run: ${failure.message}`);
    if ((await controls.run(target, seed)) === null) return failure;
    controlFailures.push(seed);
    return null;
  };
  try {
    for (let seed = 1; seed <= seeds; seed++) {
      const failure = await runSeed(seed);
      if (failure === null) continue;
      const seconds = process.cpuSeconds;
      let repeatCount = 0;
      for (let next = seed + 1; next <= seed + rateSeeds; next++) if ((await runSeed(next)) !== null) repeatCount++;
      return {
        mutant,
        target,
        detection: { seed, failure, seconds, repeatCount },
        controlFailures,
        seconds: process.cpuSeconds,
      };
    }
    return { mutant, target, detection: null, controlFailures, seconds: process.cpuSeconds };
  } finally {
    process.stop();
  }
}
