/** Tests the template renderer against an in-memory keyspace, with real files and real commands. */
import assert from "node:assert/strict";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { compileOutputs } from "../../../src/cli/template/arguments.ts";
import { Renderer, type RendererOptions } from "../../../src/cli/template/renderer.ts";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { Services } from "../../../src/client/discovery/registry/services.ts";
import { deleteOp, putRequest } from "../../../src/client/kv/requests.ts";
import { SharedSession } from "../../../src/client/session/shared-session.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { byteStringOfText } from "../../../src/shared/wire/byte-string.ts";
import { eventually as within } from "../../support/eventually.ts";

const eventually = (description: string, check: () => void | Promise<void>): Promise<void> =>
  within(description, check, { withinMs: 60_000, everyMs: 10 });

/** Creates a folder, a keyspace and a renderer, which are cleaned up when the test ends. */
function createFixture(templates: Readonly<Record<string, string>>, options: Partial<RendererOptions> = {}) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-render-"));
  const at = (name: string): string => join(folder, name);
  for (const [name, text] of Object.entries(templates)) writeFileSync(at(`${name}.eta`), text);
  const store = new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() });
  const services = new Services(new SharedSession(store, { ttlMs: 600_000 }));
  const notes: string[] = [];
  const replaced: string[] = [];
  const allOptions: RendererOptions = {
    outputs: compileOutputs(
      Object.keys(templates).map((name) => ({ source: at(`${name}.eta`), destination: at(name) })),
    ),
    check: null,
    exec: null,
    debounceMs: 5,
    timeoutMs: 30_000,
    env: { ...process.env, FOLDER: folder },
    onReplaced: (path) => replaced.push(path.slice(folder.length + 1)),
    note: (line) => notes.push(line),
    ...options,
  };
  const renderer = new Renderer({ store, services }, allOptions);
  const controller = new AbortController();
  const { signal } = controller;
  after(async () => {
    controller.abort();
    renderer[Symbol.dispose]();
    await store.close();
    rmSync(folder, { recursive: true });
  });
  const put = (key: string, value: string) => store.put(putRequest(byteStringOfText(key), byteStringOfText(value)));
  const remove = (key: string) => store.txn({ compare: [], success: [deleteOp(byteStringOfText(key))], failure: [] });
  const text = (name: string): string | null => (existsSync(at(name)) ? readFileSync(at(name), "utf8") : null);
  return {
    at,
    folder,
    options: allOptions,
    store,
    services,
    renderer,
    notes,
    replaced,
    signal,
    controller,
    put,
    remove,
    text,
  };
}

describe("rendered files", { timeout: 300_000 }, () => {
  test("track the keys and services that their templates read", async () => {
    const { renderer, signal, services, put, remove, text, replaced, controller } = createFixture({
      web: '<% for (const { id, endpoint, weight } of services("shop")) { -%>\nserver <%= id %> <%= endpoint %> <%= weight %>\n<% } -%>\n',
      all: '<%= services("shop", { states: "all" }).map(({ id, state }) => `${id}=${state}`).join() %>',
      limits: '<%= keys("limit/").map(({ name, value }) => `${name}:${value}`) .join() %> <%= key("mode", "none") %>',
    });
    const running = renderer.forever(signal);
    await eventually("the initial render", () =>
      assert.deepEqual([text("web"), text("all"), text("limits")], ["", "", " none"]),
    );
    const a = await services.register({ service: "shop", id: "a", address: "10.0.0.7", port: 80, weight: 2 });
    await services.register({ service: "shop", id: "b", address: "fd00::1", port: 81 });
    await put("limit/é", "2");
    await put("limit/a", "1");
    await put("mode", "fast");
    await eventually("the new keys and instances are rendered", () => {
      assert.equal(text("web"), "server a 10.0.0.7:80 2\nserver b [fd00::1]:81 1\n");
      assert.equal(text("limits"), "a:1,é:2 fast");
    });
    await a.drain();
    await remove("mode");
    await eventually("the drain and the deletion are rendered", () => {
      assert.equal(text("web"), "server b [fd00::1]:81 1\n");
      assert.equal(text("all"), "a=draining,b=up");
      assert.equal(text("limits"), "a:1,é:2 none");
    });
    controller.abort();
    await running;
    assert.ok(replaced.length >= 8, replaced.join());
  });

  test("a template can read a key whose name is the value of another key", async () => {
    const { renderer, signal, put, text } = createFixture({ a: '<%= key(key("which")) %>' });
    await put("which", "one");
    await put("one", "1");
    await put("two", "2");
    void renderer.forever(signal);
    await eventually("the first key is rendered", () => assert.equal(text("a"), "1"));
    await put("which", "two");
    await eventually("the second key is rendered", () => assert.equal(text("a"), "2"));
  });

  test("a failing template leaves its file unchanged, reports the error once, and does not block other files", async () => {
    const { renderer, signal, put, remove, text, notes, at } = createFixture({
      a: 'x\n<%= key("a") %>',
      b: '<%= key("b") %>',
    });
    await put("b", "1");
    assert.equal(await renderer.once(signal), false);
    assert.deepEqual([text("a"), text("b")], [null, "1"]);
    void renderer.forever(signal);
    await put("b", "2");
    await eventually("the other file is updated", () => assert.equal(text("b"), "2"));
    assert.equal(notes.length, 1);
    assert.match(notes[0] ?? "", /a\.eta:2: key "a" not found: create it, or .*; .*\/a is unchanged$/);
    await put("a", "1");
    await eventually("the new key is rendered", () => assert.equal(text("a"), "x\n1"));
    await remove("a");
    await eventually("the error is reported again", () => assert.equal(notes.length, 2));
    assert.equal(readFileSync(at("a"), "utf8"), "x\n1");
  });

  test("are validated by --check before they are replaced, and --exec runs only if a file was replaced", async () => {
    const { renderer, signal, put, text, notes, folder, at } = createFixture(
      { a: '<%= key("a") %>', "b c": '<%= key("b", "-") %>' },
      {
        check: 'test -f {} && ! grep -q ill "{}" && echo "checked" >>"$FOLDER/log"',
        exec: 'echo "ran $(cat "$FOLDER/a")" >>"$FOLDER/log"',
      },
    );
    const log = (): string => (existsSync(at("log")) ? readFileSync(at("log"), "utf8") : "");
    await put("a", "1");
    assert.equal(await renderer.once(signal), true);
    assert.equal(log(), "checked\nchecked\nran 1\n");
    assert.equal(await renderer.once(signal), true);
    assert.equal(log(), "checked\nchecked\nran 1\n");
    await put("a", "ill");
    void renderer.forever(signal);
    await eventually("the check rejects the file", () => assert.equal(notes.length, 1));
    assert.match(notes[0] ?? "", /^--check rejected the rendered file \(exit code 1\); .*\/a is unchanged$/);
    assert.equal(text("a"), "1");
    await put("a", "2");
    await eventually("the valid file is accepted", () =>
      assert.equal(log(), "checked\nchecked\nran 1\nchecked\nran 2\n"),
    );
    await eventually("no temporary files remain", () => {
      assert.deepEqual(
        readdirSync(folder).filter((name) => name.startsWith(".")),
        [],
      );
    });
  });

  test("a failed --exec command is retried, never runs concurrently with itself, and sees the latest content", async () => {
    const { renderer, signal, put, notes, at } = createFixture(
      { a: '<%= key("a") %>' },
      {
        exec: 'mkdir "$FOLDER/running" || echo twice >>"$FOLDER/log"; sleep 0.1; cat "$FOLDER/a" >>"$FOLDER/log"; rmdir "$FOLDER/running"; test -e "$FOLDER/ready"',
      },
    );
    await put("a", "0;");
    void renderer.forever(signal);
    await eventually("the command has failed", () => assert.equal(notes.length, 1));
    assert.match(notes[0] ?? "", /exit code 1; will retry$/);
    for (let n = 1; n <= 20; n++) await put("a", `${n};`);
    writeFileSync(at("ready"), "");
    await eventually("the command has run with the latest content", () =>
      assert.match(readFileSync(at("log"), "utf8"), /20;$/),
    );
    assert.doesNotMatch(readFileSync(at("log"), "utf8"), /twice/);
  });

  test("an --exec command that failed is run again by the next renderer, even though the files are unchanged", async () => {
    const exec = 'echo ran >>"$FOLDER/log"; test -e "$FOLDER/ready"';
    const { options, renderer, signal, put, at, folder, store, services } = createFixture(
      { a: '<%= key("a") %>' },
      { exec },
    );
    await put("a", "1");
    assert.equal(await renderer.once(signal), false);
    const runs = (): number => readFileSync(at("log"), "utf8").length / "ran\n".length;
    for (const [isReady, ran] of [
      [false, 2],
      [true, 3],
      [true, 3],
    ] as const) {
      if (isReady) writeFileSync(at("ready"), "");
      using next = new Renderer({ store, services }, options);
      assert.equal(await next.once(signal), isReady);
      assert.equal(runs(), ran);
    }
    assert.deepEqual(readdirSync(folder).sort(), ["a", "a.eta", "log", "ready"]);
  });

  test("a command that times out is killed together with its child processes", async (t) => {
    const { renderer, signal, put, notes, at, text } = createFixture(
      { a: '<%= key("a") %>' },
      { exec: 'sleep 1000 & echo $! >"$FOLDER/pid"; wait', timeoutMs: 200 },
    );
    await put("a", "1");
    // Postpone the 200 ms timeout, so that the test can trigger it after the shell has started its child.
    const realSetTimeout = setTimeout;
    const timers = t.mock.method(globalThis, "setTimeout", (run: () => void, ms: number) =>
      realSetTimeout(run, ms === 200 ? 600_000 : ms),
    );
    const rendered = renderer.once(signal);
    await eventually("the child has started", () => assert.ok(text("pid")));
    const fire = timers.mock.calls.find((call) => call.arguments[1] === 200)?.arguments[0];
    assert.ok(fire !== undefined);
    fire();
    assert.equal(await rendered, false);
    assert.match(notes[0] ?? "", /timed out after 200ms and was terminated/);
    const pid = Number(readFileSync(at("pid"), "utf8"));
    await eventually("the child has exited", () => assert.throws(() => process.kill(pid, 0)));
  });

  test("a failed file replacement is retried", async () => {
    const { renderer, signal, put, text, notes, at } = createFixture({ a: '<%= key("a") %>' });
    await put("a", "1");
    mkdirSync(at("a"));
    void renderer.forever(signal);
    await eventually("the replacement has failed", () =>
      assert.match(notes[0] ?? "", /\/a is not a regular file: specify a file path/),
    );
    rmdirSync(at("a"));
    await eventually("the file is written", () => assert.equal(text("a"), "1"));
  });

  test("are kept while the store is unreachable, and are updated when it is reachable again", async () => {
    const { renderer, signal, put, text, store } = createFixture({ a: '<%= key("a") %>' });
    await put("a", "1");
    void renderer.forever(signal);
    await eventually("the file is written", () => assert.equal(text("a"), "1"));
    store.faults.refuse(300);
    store.faults.cutWatches();
    assert.equal(text("a"), "1");
    await eventually("the store is reachable", async () => {
      await put("a", "2");
    });
    await eventually("the file is updated", () => assert.equal(text("a"), "2"));
  });
});
