/**
 * Runs the code of a recipe's page in virtual time, with a fault at each of its steps in turn.
 *
 * Every process runs the page up to the comment in `WORKERS`, and a worker also the paragraph that it begins. The test
 * takes the place of the rest, and replaces the constants and functions that stand in for outside services.
 * A deploy starts a worker with changed code, and closes the old one.
 * A step is a write of a worker to the store, or the moment before or after the effect of an outside service.
 */
import assert from "node:assert/strict";
import { stripTypeScriptTypes } from "node:module";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import * as library from "../../../src/core.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";
import { codeOn } from "../page.ts";

const WORKERS = "// In each worker process:\n";
/** A paragraph that begins with this opens a port, so no process runs it. */
const SERVERS = "// In each web process:\n";
/** A repetition or a cancellation has this long to arrive, while the step waits. */
const PAUSE_MS = 200;
const ignore = () => undefined;
const silent = { debug: ignore, info: ignore, warn: ignore, error: ignore, child: () => silent };

type Edits = readonly (readonly [before: string, after: string])[];

/** Returns a function that runs the page in a process, and returns its top-level names. */
export function compile(page: string, edits: Edits = []) {
  let { text } = codeOn(`docs/recipes/${page}.md`)[0].source;
  for (const [before, after] of edits) {
    assert.ok(text.includes(before), `the page has no ${before}`);
    text = text.replace(before, after);
  }
  const [shared, rest] = text.replace(SERVERS, `${WORKERS}\n\n`).split(WORKERS);
  const code = stripTypeScriptTypes(shared)
    .replace(/^import (\{.*\}) from "quorate";/gm, "const $1 = library;")
    .replace(/^import .* from "node:.*";/gm, "")
    .replace(/^const /gm, "let ");
  const names = Array.from(code.matchAll(/^(?:let|(?:async )?function) (\w+)/gm), ([, name]) => name);
  return (q, services, isWorker) => {
    for (const name of Object.keys(services)) assert.ok(names.includes(name), `the page has no ${name}`);
    const replacing = Object.keys(services).map((name) => `${name} = services.${name};`);
    const body = [code, ...replacing, isWorker ? rest.split("\n\n")[0] : "", `return { q, ${names.join()} };`];
    // oxlint-disable-next-line typescript/no-implied-eval
    return new Function("q", "library", "services", body.join("\n"))(q, library, services);
  };
}

export interface Story {
  /** Takes a function that wraps each outside effect, and returns the page's stand-ins. */
  services(outside): object;
  /**
   * What the application does. It ends when the work should be done. `skip` moves the date, and starts another worker.
   * `serve` runs a request in the newest worker, and again in the next if that one ends first.
   */
  play(app, sleep: (ms: number) => Promise<void>, skip: (ms: number) => void, serve): Promise<unknown>;
  /** Repeats the requests that `play` has made so far. */
  repeat(app): Promise<unknown>;
  cancel?(app): Promise<unknown>;
  /** How a deploy changes the page's code. */
  readonly deploy?: Edits;
  check(fault: "none" | "crash" | "repeat" | "cancel" | "deploy", app): unknown;
  /** The date at which it begins. */
  readonly date?: string;
}

/** Returns the number of steps. */
async function run([load, loadDeployed], story: Story, fault, faultAt): Promise<number> {
  const world = new MemoryWorld(1);
  const date = Date.parse(story.date ?? "2030-01-01");
  let [steps, injected, elapsed] = [0, undefined, () => 0];
  const rates = [];
  let newest;

  function startProcess(isWorker: boolean) {
    const { store, process, rate } = world.client();
    rate.wallShiftMs = date + elapsed() - store.clock.wallClock();
    rates.push(rate);
    logOf(store.clock).attach(silent);
    const sleep = (ms) => new Promise<void>((resolve) => store.clock.after(ms, resolve));
    let isDead = false;
    const ended = Promise.withResolvers<void>();
    async function step(): Promise<void> {
      if (isWorker && !isDead && ++steps === faultAt) {
        if (fault === "crash") {
          isDead = true;
          process.kill();
          injected = front.sleep(PAUSE_MS).then(() => startProcess(true));
          void injected.then(() => ended.resolve());
        } else if (fault === "deploy") {
          load = loadDeployed;
          startProcess(true);
          injected = front.sleep(1).then(() => q.close());
          ended.resolve();
          await sleep(PAUSE_MS);
        } else {
          injected = story[fault](front.app);
          injected.catch(ignore);
          await sleep(PAUSE_MS);
        }
      }
      if (isDead) await new Promise(ignore);
    }
    const txn = store.txn.bind(store);
    store.txn = async (request, options) => {
      const response = await txn(request, options);
      if (request.success.some(({ type }) => type !== "range")) await step();
      return response;
    };
    const outside =
      (effect) =>
      async (...args) => {
        await step();
        try {
          return effect(...args);
        } finally {
          await step();
        }
      };
    const q = new library.Quorate(store, { sessionTtlMs: 4_000 });
    const app = load(q, story.services(outside), isWorker);
    if (isWorker) newest = { app, ended: ended.promise };
    return { app, sleep, clock: store.clock };
  }

  async function serve(request) {
    while (newest === undefined) await front.sleep(50);
    const { app, ended } = newest;
    const response = await Promise.race([ended, request(app).then((value) => ({ value }))]);
    return response === undefined ? await serve(request) : response.value;
  }

  const front = startProcess(false);
  elapsed = () => front.clock.wallClock() - date;
  const skip = (ms) => {
    for (const rate of rates) rate.wallShiftMs += ms;
    startProcess(true);
  };
  const playing = story.play(front.app, front.sleep, skip, serve);
  // The first request is stored by then, so that there is something to repeat or cancel.
  await world.advance(100);
  startProcess(true);
  await world.runUntil(playing);
  assert.equal(injected === undefined, fault === "none", "the run has reached the step");
  const count = steps;
  await world.runUntil(Promise.resolve(injected).then(() => story.check(fault, front.app)));
  return count;
}

/** @param storyOf returns a story with new state */
export function recipe(page: string, storyOf: () => Story, variant = "") {
  return { page, storyOf, variant };
}

/** @param stride 1 takes each step, and 2 every second one */
export function testRecipe({ page, storyOf, variant }: ReturnType<typeof recipe>, stride: number): void {
  const story = storyOf();
  const load = [compile(page), compile(page, story.deploy)];
  let steps: Promise<number> | undefined;
  for (const [fault, name] of Object.entries({
    crash: "a crash",
    repeat: "a repeated request",
    cancel: "a cancellation",
    deploy: "a deploy",
  })) {
    if (fault !== "crash" && story[fault] === undefined) continue;
    test(`${page}.md${variant} holds under ${name}`, async () => {
      const count = await (steps ??= run(load, storyOf(), "none", 0));
      assert.ok(count > 3, `it has only ${count} steps`);
      for (let at = 1 + (count % stride); at <= count; at += stride) {
        await run(load, storyOf(), fault, at).catch((cause) => {
          throw new Error(`at step ${at} of ${count}: ${cause.message}`, { cause });
        });
      }
    });
  }
}

/** Stands in for a service that ignores a repeated idempotency key, which is its last text argument. */
export function idempotent() {
  const calls = new Map();
  const call = (...args) => {
    const key = args.findLast((each) => typeof each === "string");
    if (!calls.has(key)) calls.set(key, args.slice(0, args.lastIndexOf(key)).join(" "));
  };
  return { call, effects: () => [...calls.values()] };
}

/** Returns the state of each task of a type. */
export const statesOf = (type) => Array.fromAsync(type.list(), ({ state }) => state);
