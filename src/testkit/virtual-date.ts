/** The option `virtualDate`, which is the only part of `quorate/testing` that replaces a global. */
import { AsyncLocalStorage } from "node:async_hooks";
import { OUTER_DATE } from "../shared/arguments/outer-date.ts";

const scopes = new AsyncLocalStorage<VirtualDate>();
/** Those that have run code and are not closed. They share one replacement, because they can close in any order. */
const users = new Set<VirtualDate>();
/** What each replacement wraps. Fake timers can put an earlier one back. */
const originals = new WeakMap<DateConstructor, DateConstructor>();

/** Makes `Date` follow a clock for the code that it runs, and for what that starts. Other code keeps its time. */
export class VirtualDate implements Disposable {
  readonly now: () => number;
  #isClosed = false;

  constructor(now: () => number) {
    this.now = now;
  }

  run<T>(run: () => T): T {
    if (this.#isClosed) return run();
    // Fake timers may have replaced or restored `Date` since the last call.
    if (!originals.has(Date)) {
      const virtual = virtualize(Date);
      originals.set(virtual, Date);
      globalThis.Date = virtual;
    }
    users.add(this);
    return scopes.run(this, run);
  }

  [Symbol.dispose](): void {
    this.#isClosed = true;
    if (!users.delete(this) || users.size > 0) return;
    globalThis.Date = originals.get(Date) ?? Date;
    scopes.disable();
  }
}

/** Returns undefined for code that keeps its time. */
function virtualNow(): number | undefined {
  const scope = scopes.getStore();
  return scope !== undefined && users.has(scope) ? scope.now() : undefined;
}

function virtualize(Original: DateConstructor): DateConstructor {
  const now = (): number => virtualNow() ?? Original.now();
  const argumentsOf = (given: unknown[]): unknown[] => {
    const ms = given.length === 0 ? virtualNow() : undefined;
    return ms === undefined ? given : [ms];
  };
  return new Proxy(Original, {
    get(target, name): unknown {
      if (virtualNow() === undefined) return Reflect.get(target, name);
      return name === "now" ? now : name === OUTER_DATE ? target : Reflect.get(target, name);
    },
    apply: () => String(Reflect.construct(Original, argumentsOf([]))),
    construct: (target, given, subclass) => Reflect.construct(target, argumentsOf(given), subclass) as Date,
  });
}
