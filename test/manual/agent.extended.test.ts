/** Runs the recipe of an agent with the AI SDK and its OpenAI-compatible provider, against a scripted model. */
import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { listen } from "../integrations/dashboard/mounted.ts";
import { fromNpm } from "../support/install.ts";
import { missing } from "../support/programs.ts";
import { atEachWrite, RecipeProject } from "./recipe-project.ts";

const AI_SDK = fromNpm("the AI SDK", ["ai@7.1.30", "@ai-sdk/openai-compatible@3.0.112", "zod@4.7.4"]);
const ANSWER = "Refunded 7. Sorry!";

const event = (data) => `data: ${JSON.stringify(data)}\n\n`;
const delta = (delta, reason = null) => event({ choices: [{ index: 0, delta, finish_reason: reason }] });

/** The model calls the tool with each of `orders` in turn, always under one ID, and then repeats its last result. */
function replyTo({ messages }, orders = ["7"]): string[] {
  const results = messages.filter(({ role }) => role === "tool");
  const order = orders[results.length];
  const words = (text) => text.split(/(?= )/).map((content) => delta({ content }));
  if (order === undefined) return [...words(`${results.at(-1).content}. Sorry!`), delta({}, "stop")];
  const call = { index: 0, id: "call_0", function: { name: "refund", arguments: JSON.stringify({ order }) } };
  return [...words("Let me refund that."), delta({ tool_calls: [call] }), delta({}, "tool_calls")];
}

describe("the recipe of an agent", { skip: missing(AI_SDK) }, async () => {
  const project = new RecipeProject("docs/recipes/agent.md", AI_SDK);
  const source = project.files.get("agent.ts").source.text;
  project.write("unpatched.ts", source.replace(/.*task\.patched.*/, ""));
  project.write("provider.ts", 'export * from "@ai-sdk/openai-compatible";');
  const [current, unpatched, { createOpenAICompatible }] = await Promise.all(
    ["agent.ts", "unpatched.ts", "provider.ts"].map((file) => project.import(file)),
  );

  /** Clients in virtual time. Their model sends an event every 70 ms. */
  function setUp(reply = (request) => replyTo(request)) {
    const world = new MemoryWorld();
    const seen = { calls: [], open: 0, moderated: [], refunds: [], saved: new Map() };
    const addClient = ({ classes, defineAgent } = current) => {
      const { store, process } = world.client();
      const sleep = (ms) => new Promise((done) => store.clock.after(ms, done));
      async function* bodyOf(events, signal) {
        seen.open++;
        try {
          for (const each of events) {
            await sleep(70);
            signal.throwIfAborted();
            if (each instanceof Error) throw each;
            yield Buffer.from(each);
          }
        } finally {
          seen.open--;
        }
      }
      const fetch = async (_, { body, signal }) => {
        seen.calls.push(store.clock.wallClock());
        const events = reply(JSON.parse(body), seen.calls.length);
        return events instanceof Response ? events : new Response(ReadableStream.from(bodyOf(events, signal)));
      };
      const agent = defineAgent(new Quorate(store, { sessionTtlMs: 4_000, classes }), {
        model: createOpenAICompatible({ name: "mock", baseURL: "http://127.0.0.1", fetch })("mock"),
        moderate: async (messages) => void seen.moderated.push(messages.length),
        refund: async (order, key) => `Refunded ${seen.refunds.push({ order, key }) && order}`,
        save: async (id, answer) => void seen.saved.set(id, answer),
      });
      return { store, process, agent };
    };
    const { agent } = addClient();
    const submit = (id = "chat", prompt = "Order 7 was lost") => agent.submit(prompt, { id });
    return { world, run: (promise) => world.runUntil(promise), seen, addClient, submit };
  }

  async function approveAll(chat, times = 1) {
    for await (const { value } of chat.stream("approvals"))
      await Promise.all(Array.from({ length: times }, () => chat.send(value.name, true, { id: value.name })));
    return await chat.result();
  }

  /** What a reader shows that discards the entries of earlier executions. */
  async function repliesOf(chat) {
    const entries = await Array.fromAsync(chat.stream("text", { follow: false }));
    return Array.from(Map.groupBy(entries, ({ source }) => source.step).values(), (all) =>
      all.reduce(
        (text, { source, value }) => (source.execution === all.at(-1).source.execution ? text + value : ""),
        "",
      ),
    );
  }

  test("it has under 100 lines, and compiles without a cast", async () => {
    const lines = [...project.files.values()].flatMap(({ source }) => source.text.trimEnd().split("\n"));
    assert.ok(lines.length < 100, `it has ${lines.length} lines`);
    await project.assertCompiles();
  });

  test("it runs as shown", async (t) => {
    const url = await listen(t, (request, response) => {
      response.setHeader("content-type", "text/event-stream");
      void json(request).then((body) => response.end(replyTo(body).join("")));
    });
    await project.assertPrints("main.ts", { MODEL_URL: url, MODEL: "mock" });
  });

  test("after a crash at any write, it answers, and refunds under one key", async () => {
    const repeated = new Set();
    await atEachWrite(async (inject) => {
      const { run, seen, addClient, submit } = setUp();
      const [victim, chat] = [addClient(), await run(submit())];
      inject(victim.store, () => {
        victim.process.kill();
        addClient().agent.start();
        return new Promise(() => undefined);
      });
      victim.agent.start();
      assert.deepEqual([await run(approveAll(chat)), seen.saved.get("chat")], [ANSWER, ANSWER]);
      assert.deepEqual(await run(repliesOf(chat)), ["Let me refund that.", ANSWER]);
      assert.equal(new Set(seen.refunds.map(({ key }) => key)).size, 1);
      assert.ok(seen.calls.length <= 3);
      if (seen.calls.length > 2) repeated.add("think");
      if (seen.refunds.length > 1) repeated.add("refund");
    });
    assert.deepEqual(repeated, new Set(["think", "refund"]));
  });

  test("a repeated submission at any write, and a repeated approval, repeat nothing", async () => {
    await atEachWrite(async (inject) => {
      const { run, seen, addClient, submit } = setUp();
      const [worker, chat] = [addClient(), await run(submit())];
      inject(worker.store, () => submit());
      worker.agent.start();
      assert.deepEqual([await run(approveAll(chat, 2)), seen.calls.length, seen.refunds.length], [ANSWER, 2, 1]);
    });
  });

  test("a cancellation at any write ends the model call, and saves what readers saw", async () => {
    const saved = new Set();
    await atEachWrite(async (inject) => {
      const { world, run, seen, addClient, submit } = setUp();
      const [worker, chat] = [addClient(), await run(submit())];
      inject(worker.store, () => chat.cancel());
      worker.agent.start();
      await run(approveAll(chat).catch(({ code }) => assert.match(code, /TASK_CANCELLED|TASK_FINISHED/)));
      await run(chat.result().catch(({ code }) => assert.equal(code, "TASK_CANCELLED")));
      await world.advance(70);
      assert.deepEqual([seen.saved.get("chat") ?? "", seen.open], [(await run(repliesOf(chat))).at(-1) ?? "", 0]);
      assert.ok(seen.refunds.length <= 1);
      saved.add(seen.saved.get("chat"));
    });
    for (const text of ["Let", "Refunded", ANSWER]) assert.ok(saved.has(text), [...saved].join("|"));
  });

  test("an approval counts for one call, even if the model repeats its ID", async () => {
    const { world, run, seen, addClient, submit } = setUp((request) => replyTo(request, ["7", "8"]));
    addClient().agent.start();
    const chat = await run(submit());
    const { value } = (await run(chat.stream("approvals").next())).value;
    for (const id of ["first click", "second click"]) await run(chat.send(value.name, true, { id }));
    await world.advance(5_000);
    assert.deepEqual([seen.refunds.map(({ order }) => order), seen.calls.length], [["7"], 2]);
    await run(chat.send("approve 2.0", false));
    assert.deepEqual([await run(chat.result()), seen.refunds.length], ["Not approved. Sorry!", 1]);
  });

  for (const [fault, faulty] of Object.entries({
    "an error event": () => [delta({ content: "Cut" }), event({ error: { message: "overloaded" } })],
    "a broken connection": () => [delta({ content: "Cut" }), new TypeError("terminated")],
    "a response that ends early": () => [delta({ content: "Cut" })],
    "a 429": () => Response.json({ error: { message: "slow down" } }, { status: 429 }),
  })) {
    test(`after ${fault}, the step is retried`, async (t) => {
      // The SDK logs its errors.
      t.mock.method(console, "error", () => undefined);
      const { run, seen, addClient, submit } = setUp((request, call) => (call === 2 ? faulty() : replyTo(request)));
      addClient().agent.start();
      const chat = await run(submit());
      assert.deepEqual([await run(approveAll(chat)), seen.calls.length], [ANSWER, 3]);
      assert.deepEqual(await run(repliesOf(chat)), ["Let me refund that.", ANSWER]);
    });
  }

  test("the agents of two workers share the quota", async () => {
    const { run, seen, addClient, submit } = setUp(() => [delta({ content: "Hello" }, "stop")]);
    for (const { agent } of [addClient(), addClient()]) agent.start({ concurrency: 2 });
    // Each costs just over 21,000 of 50,000 tokens.
    const chats = await run(Promise.all(["a", "b", "c", "d"].map((id) => submit(id, "x".repeat(60_000)))));
    await run(Promise.all(chats.map((chat) => chat.result())));
    assert.deepEqual(
      seen.calls.map((at) => Math.round((at - seen.calls[0]) / 10_000)),
      [0, 0, 1, 1],
    );
  });

  test("an agent that started before the deploy gets the added step from its next turn", async () => {
    const { world, run, seen, addClient, submit } = setUp((request) => replyTo(request, ["6", "7"]));
    const old = addClient(unpatched).agent.start();
    const chat = await run(submit());
    await world.advance(5_000);
    await run(old.drain());
    addClient().agent.start();
    assert.deepEqual([await run(approveAll(chat)), seen.calls.length, seen.moderated], [ANSWER, 3, [3, 5]]);
  });
});
