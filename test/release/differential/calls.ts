/** Helpers and types that the differential probes share. */
import type * as Library from "../../../src/index.ts";
import type { Api } from "../scenarios/scenario.ts";
import { collect } from "../scenarios/scenario.ts";
import { count, type Kind, milliseconds } from "./values.ts";

export interface Context {
  readonly api: Api;
  /** The only client of an empty cluster. */
  readonly q: Library.Quorate;
}

/**
 * A call to compare between versions, and the kind of argument that it takes. `needs` is "new cluster" if the call
 * depends on specific revision numbers, and "real time" if it waits for WebCrypto.
 */
export type Probe = readonly [
  kind: Kind,
  call: (context: Context, value: never) => unknown,
  needs?: "new cluster" | "real time",
];

/** The options that a helper passes to each library call, and the input value that it uses. */
interface Parts {
  readonly define?: object;
  readonly submit?: object;
  readonly start?: object;
  readonly work?: object;
  readonly value?: unknown;
}

const SECRET = "0123456789abcdef";
export const WAIT = { timeoutMs: 20_000 };
const INSTANCE = { service: "s", id: "a", address: "a.test", port: 80 };
export const NODES: readonly Library.PlacementNode[] = [{ id: "a" }, { id: "b" }, { id: "c" }];
export const FAST = { baseMs: 1 };
export const short: Kind = milliseconds(2_000, 2_400);
export const few: Kind = count(2, 3);
export const noop = async (): Promise<void> => undefined;
export const fail = (): Promise<never> => Promise.reject(new Error("failed"));
export const codeOf = (error: Library.QuorateError): string => error.code;

/** Returns the first partition that `own()` serves. */
export async function firstPartition({ q }: Context, options: object): Promise<number | undefined> {
  const stop = new AbortController();
  let first: number | undefined;
  const handler = ({ partition }: Library.OwnedPartition): void => {
    first = partition;
    stop.abort();
  };
  await q.partitions("p", { count: 1 }).own(handler, { ...options, signal: stop.signal });
  return first;
}

export function sleep({ q }: Context, ms: number): Promise<void> {
  return new Promise((resolve) => q.store.clock.after(ms, resolve));
}

/**
 * Waits up to 7 s for the promise. Returns "resolved", its error code or "pending", followed by "at once" (within 900
 * ms) or "later". Rethrows an INVALID_ARGUMENT error.
 */
export async function timed(c: Context, promise: Promise<unknown>): Promise<string> {
  const start = c.q.store.clock.now();
  const settled = promise.then(
    () => "resolved",
    (error: Library.QuorateError) => (error.code === "INVALID_ARGUMENT" ? Promise.reject(error) : error.code),
  );
  const how = await Promise.race([settled, sleep(c, 7_000).then(() => "pending")]);
  return `${how} ${c.q.store.clock.now() - start < 900 ? "at once" : "later"}`;
}

export async function keysOf({ q }: Context, options: never): Promise<string[]> {
  await Promise.all(["a", "b", "c", "d"].map((key) => q.kv.put(key, key)));
  return (await collect(q.kv.range({ prefix: "" }, options))).map(({ key, value }) => `${key}=${value}`);
}

export async function task(
  { q }: Context,
  handler: Library.TaskHandler<unknown, unknown, unknown>,
  { define = {}, submit = {}, work = {}, value = null }: Parts = {},
): Promise<unknown> {
  const type = q.tasks.define("t", handler, define);
  type.start(work);
  return await (await type.submit(value, submit)).result(WAIT);
}

/** Returns how many times `run` calls a function that fails on its first nine calls and then succeeds. */
export async function attemptsOf(run: (failing: () => Promise<void>) => Promise<unknown>): Promise<number> {
  let attempts = 0;
  await run(() => (++attempts < 10 ? fail() : noop())).catch((error: unknown) => {
    if (attempts === 0) throw error;
  });
  return attempts;
}

export async function saga(
  c: Context,
  step: object,
  { define = {}, start = {}, value = null }: Parts = {},
): Promise<unknown> {
  const plan = c.api.saga().step("a", { run: noop, ...step });
  return await (await c.q.sagas.define("s", plan, define).start(value, start)).result(WAIT);
}

export async function message({ q }: Context, send: object, consumer: object = {}): Promise<Library.Delivery<string>> {
  await q.queue("q").send("v", send);
  const [first] = await q.queue("q").consumer(consumer).receive(WAIT);
  return first as Library.Delivery<string>;
}

/** Returns the number of the attempt that succeeds after a handler fails once, or 0 if none does within 7 s. */
export async function processed(c: Context, options: object, queueOptions: object = {}): Promise<number> {
  const queue = c.q.queue("q", queueOptions);
  const { promise, resolve } = Promise.withResolvers<number>();
  queue.process(async ({ attempt }) => (attempt === 1 ? fail() : resolve(attempt)), options);
  await queue.send("v");
  return await Promise.race([promise, sleep(c, 7_000).then(() => 0)]);
}

export async function published(
  { q }: Context,
  { topic = {}, publish = {}, group = {} }: Readonly<Record<string, object>> = {},
): Promise<unknown> {
  await q.topic("t", topic).publish("v", publish);
  const [first] = await q.topic("t", topic).group("g", group).consumer().receive(WAIT);
  return [first?.value, first?.key, first?.headers];
}

export async function scheduled({ q }: Context, options: object): Promise<unknown> {
  await q.schedules.put("s", { task: "t", ...options } as never);
  return (await q.schedules.list()).map(({ next: _, ...schedule }) => schedule);
}

export async function registered({ q }: Context, options: object, filter: object = {}): Promise<unknown> {
  await q.services.register({ ...INSTANCE, ...options });
  const found = await q.services.instances("s", filter);
  return found.map(({ id, port, weight, zone, tags, metadata }) => ({ id, port, weight, zone, tags, metadata }));
}

/** Calls an HTTP participant in this process, whose handler is `work`. */
export async function overHttp({ api }: Context, body: unknown, work: (body: unknown) => unknown): Promise<unknown> {
  const participant: Library.Participant<null> = {
    name: "p",
    begin: async () => ({ handle: null, prepare: fail, commitAlone: fail, rollback: noop }),
    commit: fail,
    abort: noop,
    status: async () => "unknown",
    inDoubt: async () => [],
  };
  const handler = api.participantHandler(participant, {
    secret: SECRET,
    work: (_handle, call) => work(call.body),
  });
  const fetch = (url: string, init: RequestInit): Promise<Response> => handler(new Request(url, init));
  const { handle } = await api.httpParticipant("p", "http://p.test", { secret: SECRET, fetch }).begin("t", {});
  return await handle.call("/", body);
}

export function spread(placement: Library.Placement): unknown {
  return "a b c d e f g h".split(" ").map((key) => placement.locate(key)?.id);
}

export async function whileHeld(c: Context, options: never): Promise<string> {
  await c.q.lock("l", { session: await c.q.session() }).acquire();
  return await timed(c, c.q.lock("l").acquire(options));
}
