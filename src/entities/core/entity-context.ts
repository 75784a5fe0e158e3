/** A method's first argument, and the changes that the method has made through it. */
import { badValue, checkOptions, invalidArgument, type Rule, rule } from "../../shared/arguments/check.ts";
import { describe, tagOf } from "../../shared/arguments/describe.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_DELAY_MS } from "../../shared/arguments/times.ts";
import { withAlarm, withoutAlarm } from "./alarms.ts";
import type { Behaviour } from "./behaviour.ts";
import { MAX_EFFECTS, MAX_VALUE_BYTES } from "./limits.ts";
import type { Alarm } from "./record.ts";
import { givenArguments } from "./values.ts";

const instant: Rule = rule(
  "a Date, or a time in Unix milliseconds",
  (value) => (typeof value === "number" || tagOf(value) === "Date") && Number.isFinite(Number(value)),
);
/** The time until a deadline is negative once that has passed. */
const delay: Rule = is.numeric(
  "a number of milliseconds, up to 30 years; give a point in time as at",
  (ms) => Number.isFinite(ms) && ms <= MAX_DELAY_MS,
);
const WHICH = { id: is.textOrNumber };
const WHEN = { ...WHICH, at: instant, delayMs: delay };

interface When {
  readonly id?: string;
  readonly at?: unknown;
  readonly delayMs?: number;
}

export interface Changes<Effect> {
  state: unknown;
  alarms: readonly Alarm[];
  sent: number;
  readonly effects: Effect[];
  /** Null unless `delete()` was called. Then it has the state at that moment, to detect a later change. */
  deleted: { readonly snapshot: string | null } | null;
  hasReturned: boolean;
}

/** Returns null for a state that cannot be encoded, which must not prevent its deletion. */
export function snapshotOf(behaviour: Pick<Behaviour<unknown>, "encode">, state: unknown): string | null {
  try {
    return behaviour.encode(state, "", "", Number.POSITIVE_INFINITY);
  } catch {
    return null;
  }
}

export function changedAfterDeletion(subject: string): Error {
  return invalidArgument(`${subject}: a change after delete() would be lost: remove it, or call delete() last`);
}

/** Its functions are getters, so that they can be destructured, and cost nothing unless they are used. */
export class EntityContext<Effect> {
  readonly #behaviour: Behaviour<Effect>;
  readonly #subject: string;
  readonly #key: string;
  readonly #now: number;
  readonly #changes: Changes<Effect>;

  constructor(behaviour: Behaviour<Effect>, subject: string, key: string, now: number, changes: Changes<Effect>) {
    this.#behaviour = behaviour;
    this.#subject = subject;
    this.#key = key;
    this.#now = now;
    this.#changes = changes;
  }

  get key(): string {
    this.#running();
    return this.#key;
  }

  get now(): number {
    this.#running();
    return this.#now;
  }

  get state(): unknown {
    return this.#running().state;
  }

  set state(state: unknown) {
    this.#undeleted().state = state;
  }

  get setAlarm(): (name: string, when: When, ...args: unknown[]) => void {
    return (name, when, ...args) => {
      const [changes, call] = [this.#undeleted(), `${this.#subject}: setAlarm`];
      if (!Object.hasOwn(this.#behaviour.alarms, name))
        throw badValue(name, call, "name", "give a name in the definition's alarms");
      const { id = "", at, delayMs } = checkOptions<When>(call, when, WHEN);
      if ((at === undefined) === (delayMs === undefined)) throw invalidArgument(`${call}: give either at or delayMs`);
      const time = Math.ceil(delayMs === undefined ? Number(at) : this.#now + delayMs);
      if (time > this.#now + MAX_DELAY_MS) throw badValue(at, call, "at", "give a time within 30 years");
      const text = this.#behaviour.encode(
        givenArguments(args),
        call,
        `the arguments of ${describe(name)}`,
        MAX_VALUE_BYTES,
      );
      changes.alarms = withAlarm(changes.alarms, { name, id, at: time, args: text });
    };
  }

  /** It takes any name, because a deploy may have to clear an alarm that it no longer sets. */
  get clearAlarm(): (name: string, which?: Pick<When, "id">) => void {
    return (name, which) => {
      const [changes, call] = [this.#running(), `${this.#subject}: clearAlarm`];
      const { id = "" } = checkOptions<Pick<When, "id">>(call, which, WHICH);
      changes.alarms = withoutAlarm(changes.alarms, is.string(name, call, "name"), id);
    };
  }

  get submit(): (type: unknown, input: unknown, options?: unknown) => void {
    return (type, input, options) => {
      this.#withCapacity().effects.push(this.#behaviour.task(this.#subject, type, input, options));
    };
  }

  get send(): (type: unknown, key: unknown) => Record<string, (...args: unknown[]) => void> {
    return (type, key) => {
      this.#running();
      const recipient = this.#behaviour.recipient(this.#subject, this.#key, type, key);
      const sender =
        (method: string) =>
        (...args: unknown[]): void => {
          const changes = this.#withCapacity();
          const stamp = Math.max(changes.sent + 1, recipient.nextStamp());
          changes.effects.push(recipient.message(method, givenArguments(args), stamp));
          changes.sent = stamp;
        };
      return Object.fromEntries(recipient.methodNames.map((method) => [method, sender(method)]));
    };
  }

  get delete(): () => void {
    return () => {
      const changes = this.#running();
      changes.deleted ??= { snapshot: snapshotOf(this.#behaviour, changes.state) };
    };
  }

  #running(): Changes<Effect> {
    if (!this.#changes.hasReturned) return this.#changes;
    throw invalidArgument(
      `${this.#subject}: its first argument was used after the return: a method must be synchronous`,
    );
  }

  #undeleted(): Changes<Effect> {
    if (this.#running().deleted !== null) throw changedAfterDeletion(this.#subject);
    return this.#changes;
  }

  #withCapacity(): Changes<Effect> {
    if (this.#running().effects.length < MAX_EFFECTS) return this.#changes;
    const remedy = "continue in an alarm, or submit one task that does the rest";
    throw invalidArgument(`${this.#subject}: it may submit and send ${MAX_EFFECTS} times in all: ${remedy}`);
  }
}
