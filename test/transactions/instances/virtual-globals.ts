/**
 * Makes HTTP participants deterministic. They take no `Clock`, but use the timers, randomness and Web Crypto of the runtime.
 * Import this module before the library, which captures `setTimeout` when it loads.
 */
import { createHmac, createSecretKey, hash } from "node:crypto";
import type { Clock } from "../../../src/environment.ts";
import type { Seeded } from "../../support/seeded.ts";

let active: Clock | null = null;
const real = { setTimeout, clearTimeout };
Object.assign(globalThis, {
  setTimeout: (run, ms, ...args) => (active === null ? real.setTimeout(run, ms, ...args) : active.after(ms, run)),
  clearTimeout: (timer) => (timer?.cancel === undefined ? real.clearTimeout(timer) : timer.cancel()),
});

/** `Request` and `Response` without web streams, which would take much of the CPU time. */
class BufferedMessage {
  readonly headers: Headers;
  readonly body: readonly Uint8Array[];

  constructor({ headers, body, ...fields }) {
    Object.assign(this, fields);
    this.headers = new Headers(headers);
    this.body = [Buffer.from(body)];
  }
}

class BufferedRequest extends BufferedMessage {
  constructor(url, init) {
    super({ url, ...init });
  }
}

class BufferedResponse extends BufferedMessage {
  constructor(body, init) {
    super({ body, ...init });
  }
}

/** Replaces the globals until the result is disposed. */
export function virtualGlobals(clock: Clock, random: Seeded): Disposable {
  const restore: (() => void)[] = [];
  const replace = (target: object, methods: object): void => {
    const originals = Object.fromEntries(Object.keys(methods).map((name) => [name, target[name]]));
    restore.push(() => Object.assign(target, originals));
    Object.assign(target, methods);
  };
  replace(globalThis, { Request: BufferedRequest, Response: BufferedResponse });
  replace(Date, { now: () => clock.wallClock() });
  replace(performance, { now: () => clock.now() });
  replace(Math, { random: () => random.below(2 ** 32) / 2 ** 32 });
  replace(crypto, {
    randomUUID: () => "xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx".replace(/x/g, () => random.below(16).toString(16)),
  });
  const timedOut = new DOMException("The operation timed out", "TimeoutError");
  replace(AbortSignal, {
    timeout: (ms) => {
      const controller = new AbortController();
      clock.after(ms, () => controller.abort(timedOut));
      return controller.signal;
    },
  });
  // The same algorithms, without the thread pool.
  const hmac = (key, data) => createHmac("sha256", key).update(data).digest();
  replace(crypto.subtle, {
    importKey: async (_format, key) => createSecretKey(key),
    digest: async (_algorithm, data) => hash("sha256", data, "buffer"),
    sign: async (_algorithm, key, data) => hmac(key, data),
    verify: async (_algorithm, key, signature, data) => hmac(key, data).equals(signature),
  });
  active = clock;
  return {
    [Symbol.dispose]: () => {
      active = null;
      for (const step of restore) step();
    },
  };
}
