/** Clients of a store in memory, in virtual time, and definitions that several tests use. */
import assert from "node:assert/strict";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";

export const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];

export function setUp(seed = 1) {
  const world = new MemoryWorld(seed);
  const run = (promise) => world.runUntil(promise);
  /** `requests` has the client's transactions, and `warnings` what it has logged. */
  const connect = (options = {}, { store, ...machine } = world.client()) => {
    const [requests, warnings] = [[], []];
    const ignore = () => undefined;
    const logger = {
      debug: ignore,
      info: ignore,
      error: ignore,
      warn: (...entry) => warnings.push(JSON.stringify(entry)),
    };
    const txn = store.txn.bind(store);
    store.txn = (request, call) => {
      requests.push(request);
      return txn(request, call);
    };
    return { q: new Quorate(store, { logger, ...options }), store, requests, warnings, ...machine };
  };
  const keys = async (q, prefix) => (await run(Array.fromAsync(q.kv.range({ prefix })))).map(({ key }) => key);
  /** Returns the error, after checking its code and message. */
  const refusal = async (promise, code, message = /./) => {
    const error = await run(
      promise.then(
        (value) => assert.fail(`resolved with ${value}`),
        (reason) => reason,
      ),
    );
    assert.equal(error.code, code, error.message);
    assert.match(error.message, message);
    return error;
  };
  return { world, run, connect, keys, refusal };
}

export function defineWallets(q, options = {}) {
  return q.entities.define("wallet", {
    initial: () => ({ cents: 0 }),
    methods: {
      deposit: (wallet, cents) => (wallet.state.cents += cents),
      withdraw(wallet, cents) {
        if (wallet.state.cents < cents) throw new RangeError("insufficient funds");
        return (wallet.state.cents -= cents);
      },
      set: (wallet, cents) => (wallet.state.cents = cents),
      balance: (wallet) => wallet.state.cents,
      close: (wallet) => wallet.delete(),
    },
    ...options,
  });
}

/** Defines a type whose method `run` calls the function that is passed to the returned `call`. */
export function scripted(q, options = {}) {
  const scripts = [];
  const type = q.entities.define("script", {
    initial: () => ({ count: 0 }),
    methods: { run: (entity, at, ...args) => scripts[at](entity, ...args) },
    ...options,
  });
  return { type, call: (script, ...args) => type.get("k").run(scripts.push(script) - 1, ...args) };
}

export function writesIn(requests) {
  const writes = (ops) => ops.some((op) => op.type !== "range");
  return requests.filter(({ success }) => writes(success));
}
