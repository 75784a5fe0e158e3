/**
 * The option `defaults`: for each version, the values of ordinary options. No other code tests the version.
 * A released version never changes, so a better default goes into the next one.
 */
import { badValue, type Rule } from "./check.ts";
import * as is from "./rules.ts";

/** The release whose recommended options apply. `"0.5"` is the same as giving none. */
export type DefaultsVersion = "0.5" | "0.6" | "0.7" | "0.8";

/** The kinds of option objects. */
export type DefaultsSection =
  | "client"
  | "keepLeading"
  | "task"
  | "cancel"
  | "saga"
  | "mysql"
  | "balancer"
  | "caller"
  | "checkWorkflow";

type Values = Readonly<Record<string, unknown>>;

const OF_0_6 = {
  client: { outageTimeoutMs: 15_000 },
  task: {
    onChangedPath: "hold",
    stepErrors: "copy",
    onAmbiguity: "refuse",
    // `localBackoffMs` is the default `maxMs` of a retry policy.
    steps: { attempts: "inherit", recordStart: true, localBackoffMs: 300_000 },
    singleAttemptShutdown: "finish",
    refundTypeRate: true,
  },
  cancel: { allDescendantsUnlessDone: true },
  saga: { uniqueKeys: true },
  mysql: { padXids: true },
  balancer: { panicThreshold: 0.5 },
  caller: { retryBudget: {} },
  checkWorkflow: { strict: true, virtualDate: true },
};

export const DEFAULTS: Readonly<Record<DefaultsVersion, Partial<Record<DefaultsSection, Values>>>> = {
  "0.5": {},
  "0.6": OF_0_6,
  "0.7": {
    ...OF_0_6,
    // `localBackoffMs` is the default `baseMs` of a retry policy.
    task: { ...OF_0_6.task, steps: { ...OF_0_6.task.steps, localBackoffMs: 1_000, retryWithinLimits: true } },
  },
  "0.8": {
    ...OF_0_6,
    task: { ...OF_0_6.task, steps: { ...OF_0_6.task.steps, retryWithinLimits: true } },
    keepLeading: { retryOnOutage: true },
  },
};

const knownVersion = is.oneOf(...Object.keys(DEFAULTS));

/** Returns what to give in place of a release that has no defaults of its own, or null for any other value. */
export function adviceForRelease(value: unknown): string | null {
  const isRelease = value === "0.9" || value === "0.9.0" || value === 0.9;
  return isRelease ? 'release 0.9 has no new defaults, and "0.8" is still recommended: give "0.8"' : null;
}

export const defaultsVersion: Rule = (value, call, name) => {
  const advice = adviceForRelease(value);
  if (advice !== null) throw badValue(value, call, name, advice);
  return knownVersion(value, call, name);
};

/** Adds the version's values to checked options, also inside a nested object. An explicit option wins. */
export function withDefaults<Options extends object>(
  version: DefaultsVersion | undefined,
  section: DefaultsSection,
  options: Options,
): Options {
  const values = version && DEFAULTS[version][section];
  return values === undefined ? options : (merged(values, options) as Options);
}

function merged(fallback: unknown, given: unknown): unknown {
  if (!isObject(fallback) || !isObject(given)) return given ?? fallback;
  const added = Object.entries(fallback).map(([name, value]) => [name, merged(value, given[name])]);
  return { ...given, ...Object.fromEntries(added) };
}

function isObject(value: unknown): value is Values {
  return typeof value === "object" && value !== null;
}
