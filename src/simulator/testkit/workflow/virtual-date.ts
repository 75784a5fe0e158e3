/** The option `virtualDate`, which is the only part of `quorate/testing` that replaces a global. */
import { AsyncLocalStorage } from "node:async_hooks";

const clocks = new AsyncLocalStorage<() => number>();
/** Concurrent checks share one replacement, because they can end in any order. */
let installed: { readonly original: DateConstructor; readonly virtual: DateConstructor; users: number } | null = null;

/** Makes `Date` follow `now` for `run` and what it starts. Other code keeps its time. */
export async function withDate<T>(now: () => number, run: () => Promise<T>): Promise<T> {
  const shared = (installed ??= { original: Date, virtual: virtualize(Date), users: 0 });
  if (shared.users++ === 0) globalThis.Date = shared.virtual;
  try {
    return await clocks.run(now, run);
  } finally {
    if (--shared.users === 0) {
      if (Date === shared.virtual) globalThis.Date = shared.original;
      installed = null;
      clocks.disable();
    }
  }
}

function virtualize(Original: DateConstructor): DateConstructor {
  // A proxy of the native function does not make other clients in the process warn of a fake date.
  const now = new Proxy(Original.now, { apply: (real) => clocks.getStore()?.() ?? real() });
  return new Proxy(Original, {
    get: (target, name): unknown => (name === "now" ? now : Reflect.get(target, name)),
    apply: () => new Original(now()).toString(),
    construct: (target, args, subclass) =>
      Reflect.construct(target, args.length === 0 ? [now()] : args, subclass) as Date,
  });
}
