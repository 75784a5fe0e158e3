/** The public calls that need a request before their own, such as a lease grant or a check of settings. */
import { text } from "../../../src/client/kv/codec.ts";
import { type CallOptions, type Quorate, saga, tcc } from "../../../src/core.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";

export type Calls = Record<string, (q: Quorate, name: string, options: CallOptions) => Promise<unknown>>;

export const keys = [{ id: "a", secret: Buffer.alloc(32, "a") }];
const debounce = { key: "k", windowMs: 100 };
const nothing = () => undefined;

/** These wait through an outage even without a timeout or a signal. */
export const WRITES: Calls = {
  send: (q, name, o) => q.queue(name).send("1", o),
  "send with id": (q, name, o) => q.queue(name).send("1", { id: "a", ...o }),
  "send with debounce": (q, name, o) => q.queue(name).send("1", { debounce, ...o }),
  "send with maxLength": (q, name, o) => q.queue(name, { maxLength: 9 }).send("1", o),
  "send, encrypted": (q, name, o) =>
    q.queue(name, { codec: encrypted({ keys, allowPlaintext: true, plaintextCodec: text }) }).send("1", o),
  sendAll: (q, name, o) => q.queue(name).sendAll(["1", "2"], { key: "k", ...o }),
  publish: (q, name, o) => q.topic(name).publish("1", o),
  publishAll: (q, name, o) => q.topic(name).publishAll(["1", "2"], { key: "k", ...o }),
  submit: (q, name, o) => q.tasks.type(name).submit(1, o),
  "submit with a long id": (q, name, o) => q.tasks.type(name).submit(1, { id: "€".repeat(330), ...o }),
  "submit with unique": (q, name, o) => q.tasks.type(name).submit(1, { unique: { key: "k", until: "finished" }, ...o }),
  "submit with debounce": (q, name, o) => q.tasks.type(name).submit(1, { debounce, ...o }),
  "submit with queueMs": (q, name, o) => q.tasks.type(name).submit(1, { queueMs: 900_000, ...o }),
  "submit with maxLength": (q, name, o) => q.tasks.type(name, { maxLength: 9 }).submit(1, o),
  "submit, encrypted": (q, name, o) => q.tasks.type(name, { codec: encrypted({ keys }) }).submit(1, o),
  submitAll: (q, name, o) => q.tasks.type(name).submitAll([{ input: 1 }, { input: 2 }], o),
  counter: (q, name, o) => q.counter(name).add(1, o),
  "per-writer counter": (q, name, o) => q.counter(name, { layout: "per-writer" }).add(1, o),
  shardedCounter: (q, name, o) => q.shardedCounter(name).add(1, o),
  atomicValue: (q, name, o) => q.atomicValue(name).update(() => "1", o),
  latch: (q, name, o) => q.latch(name).set(1, o),
  blockIds: (q, name, o) => q.blockIds(name).next(o),
  saga: (q, name, o) => q.sagas.define(name, saga().step("a", { run: nothing })).start(1, o),
  tcc: (q, name, o) =>
    q.tcc.define(name, tcc().service("a", { try: nothing, confirm: nothing, cancel: nothing })).start(1, o),
};

/** These wait for a first session if they have a timeout or a signal. */
export const ACQUISITIONS: Calls = {
  lock: (q, name, o) => q.lock(name).acquire(o),
  "lock with ttlMs": (q, name, o) => q.lock(name, { ttlMs: 30_000 }).acquire(o),
  readWriteLock: (q, name, o) => q.readWriteLock(name).read.acquire(o),
  multiLock: (q, name, o) => q.multiLock([name, `${name}2`]).acquire(o),
  semaphore: (q, name, o) => q.semaphore(name, { permits: 2 }).acquire(o),
  election: (q, name, o) => q.election(name).campaign("a", o),
  group: (q, name, o) => q.group(name).join("a", "", o),
  doubleBarrier: (q, name, o) => q.doubleBarrier(name, { parties: 1 }).enter(o),
  snowflakeIds: (q, name, o) => q.snowflakeIds(name).next(o),
};

/** These wait only with a timeout. */
export const REQUESTS: Calls = {
  session: (q, _name, o) => q.session({}, o),
  rateLimiter: (q, name, o) => q.rateLimiter(name, { limit: 9, windowMs: 60_000 }).acquire(o),
  "files.delete": (q, name, o) => q.files(name).delete("a", o),
  "group.create": (q, name, o) => q.topic(name).group("g").create(o),
  "services.register": (q, name, o) => q.services.register({ service: name, address: "127.0.0.1", port: 1 }, o),
  "schedules.put": (q, name, o) => q.schedules.put(name, { task: name, everyMs: 900_000 }, o),
  transaction: (q, name, o) => q.transaction((tx) => tx.on(q.kv).put(name, "1"), o),
};

export const ALL_CALLS: Calls = { ...WRITES, ...ACQUISITIONS, ...REQUESTS };
