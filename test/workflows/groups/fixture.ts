/** A parent that adds pages of rows to a group, and workers for both types, on a virtual clock. */
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { NonRetryableError } from "../../../src/index.ts";
import { storedUnder } from "../store-faults.ts";

export const itemsOf = (from: number, count: number, options = {}) =>
  Array.from({ length: count }, (_, at) => ({ input: from + at, ...options }));

/** Adds `pages` pages of `size` rows, and returns their counts. */
export async function importRows({ pages = 1, size = 10, options = {} }, task, rows) {
  for (let page = 0; page < pages; page++) await rows.add(`page ${page}`, () => itemsOf(page * size, size, options));
  return await rows.settled();
}

/** Returns a client whose wall clock agrees with those of the earlier ones. */
export function clientOf(world) {
  const client = world.client();
  client.rate.wallShiftMs = world.timeline.now;
  return client;
}

export function setUp(parent = importRows, options = {}) {
  const { rowOptions = {}, parentOptions = {}, sessionTtlMs = 4_000, hooks } = options;
  const world = new MemoryWorld();
  const run = <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise);
  const connect = () => {
    const client = clientOf(world);
    const q = new Quorate(client.store, { sessionTtlMs, hooks });
    return { ...client, q, imports: q.tasks.type("import", parentOptions), row: q.tasks.type("row", rowOptions) };
  };
  /** The inputs of the rows that have started, and those that fail. */
  const [started, broken] = [[], new Set()];
  const parentRuns = { count: 0 };
  const startParent = (client = connect()) => {
    const worker = client.imports.work((input, task) => {
      parentRuns.count++;
      return parent(input, task, task.group("rows", client.row), client);
    });
    return { ...client, worker: worker.on("failed", () => undefined) };
  };
  const startRows = ({ ms = 0, concurrency = 8, client = connect() } = {}) => {
    const handler = async (input) => {
      started.push(input);
      if (ms > 0) await new Promise((resolve) => client.store.clock.after(ms, resolve));
      if (broken.has(input)) throw new NonRetryableError(`row ${input} is broken`);
    };
    return { ...client, worker: client.row.work(handler, { concurrency }).on("failed", () => undefined) };
  };
  const operator = connect();
  const submit = async (input = {}, options = {}) => {
    const task = await run(operator.imports.submit(input, options));
    await world.advance(1_000);
    return task;
  };
  const countsOf = (task) => run(task.group("rows").counts());
  const groupKeys = () =>
    storedUnder(world, "task/")
      .map(({ key }) => key)
      .filter((key) => /\/\/(groups|members|g\/[xy])\/|\/w\/add\//.test(key));
  return {
    ...operator,
    world,
    run,
    connect,
    started,
    broken,
    parentRuns,
    startParent,
    startRows,
    submit,
    countsOf,
    groupKeys,
  };
}

export function counts({ unfinished = 0, done = 0, failed = 0, cancelled = 0 }) {
  return { total: unfinished + done + failed + cancelled, unfinished, done, failed, cancelled };
}
