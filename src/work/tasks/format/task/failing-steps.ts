/** The steps of a task type that have failed in the last hour. They are a field of its activity. */
import { OTHER } from "../../../../client/telemetry/attributes.ts";

export const MAX_FAILING_STEPS = 10;
/** Without these, a name that adds few failures with each write could never catch up with those of a full list. */
const LATEST_STEPS = 2;
const WINDOW_MINUTES = 60;

export interface FailingStep {
  /** As in the metrics: without IDs, or `_OTHER`. */
  readonly name: string;
  /** The failed attempts by Unix minute. */
  readonly minutes: Readonly<Record<string, number>>;
  /** It has no error text, which would outlast its task. */
  readonly last: {
    /** In Unix milliseconds. */
    readonly at: number;
    readonly id: string;
    /** The exact name, except that a mail address is `*`. */
    readonly step: string;
  };
}

export function minuteOf(ms: number): number {
  return Math.floor(ms / 60_000);
}

export function failuresOf({ minutes }: FailingStep): number {
  return Object.values(minutes).reduce((sum, count) => sum + count, 0);
}

export function addFailingStep(byName: Map<string, FailingStep>, added: FailingStep): void {
  const earlier = byName.get(added.name);
  const minutes = { ...earlier?.minutes };
  for (const [minute, count] of Object.entries(added.minutes)) minutes[minute] = (minutes[minute] ?? 0) + count;
  const last = earlier !== undefined && earlier.last.at > added.last.at ? earlier.last : added.last;
  byName.set(added.name, { name: added.name, minutes, last });
}

/** Adds up the failures within an hour of `now` by name. It keeps `max` names, the most frequent and the latest. The rest become `_OTHER`. */
export function recentFailingSteps(steps: Iterable<FailingStep>, now: number, max: number): Map<string, FailingStep> {
  const isRecent = (minute: string): boolean => Math.abs(minuteOf(now) - Number(minute)) <= WINDOW_MINUTES;
  const byName = new Map<string, FailingStep>();
  for (const step of steps) {
    const recent = Object.entries(step.minutes).filter(([minute]) => isRecent(minute));
    if (recent.length > 0) addFailingStep(byName, { ...step, minutes: Object.fromEntries(recent) });
  }
  const ranked = [...byName.values()]
    .filter(({ name }) => name !== OTHER)
    .sort((a, b) => failuresOf(b) - failuresOf(a) || b.last.at - a.last.at);
  const rest = ranked.slice(max - LATEST_STEPS).sort((a, b) => b.last.at - a.last.at);
  for (const step of rest.slice(LATEST_STEPS)) {
    byName.delete(step.name);
    addFailingStep(byName, { ...step, name: OTHER });
  }
  return byName;
}
