/** Turns encryption on and off in stages, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { json, text } from "../../../src/client/kv/codec.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";
import { addClient } from "../../jobs/program.ts";
import { OLD } from "./sample-keys.ts";

const keys = [OLD];
const STAGES = [undefined, { decryptOnly: true }, { allowPlaintext: true }, {}] as const;
const at = (stage: number, codec?) => (STAGES[stage] ? { codec: encrypted({ keys, codec, ...STAGES[stage] }) } : {});
const LOOKALIKE = "quorate.enc:1:other:00000000:AAAA";

function scenario(name: string, body): void {
  test(name, async () => {
    const world = new MemoryWorld();
    const warnings: string[] = [];
    const [ignore, warn] = [() => undefined, (...entry) => warnings.push(JSON.stringify(entry))];
    const { sleep, store } = addClient(world);
    const client = () => {
      const { q } = addClient(world);
      // A virtual clock starts when its client does.
      q.store.clock.wallClock = () => store.clock.wallClock();
      logOf(q.store.clock).attach({ debug: ignore, info: ignore, error: warn, warn });
      return q;
    };
    await world.runUntil(body({ client, sleep, warned: () => warnings.join() }));
  });
}

const KINDS = {
  queue: (q, stage) => {
    const source = q.queue("a", { ...at(stage, text), partitions: 1 });
    const start = (seen) => source.process(async ({ value }) => seen.push(value));
    return { source, start, send: (value) => source.send(value) };
  },
  topic: (q, stage) => {
    const topic = q.topic("a", { ...at(stage, text), partitions: 1 });
    const source = topic.group("g");
    const start = (seen) => source.process(async ({ value }) => seen.push(value));
    return { source, start, send: (value) => topic.publish(value) };
  },
  task: (q, stage) => {
    const type = q.tasks.type("a", at(stage));
    return { start: (seen) => type.work((input) => seen.push(input)), send: (value) => type.submit(value) };
  },
  schedule: (q, stage) => ({
    ...KINDS.task(q, stage),
    async send(input) {
      await q.schedules.put("s", { everyMs: 1e9, task: "a", input });
      await q.schedules.trigger("s");
    },
  }),
};

for (const [kind, open] of Object.entries(KINDS)) {
  scenario(`${kind}: replicas turn encryption on, roll back and turn it off`, async ({ client, sleep, warned }) => {
    const [sent, seen, replicas, marks] = [[], [], [], []];
    const mark = { queue: "queue/a//g/format", topic: "topic/a//format" }[kind] ?? "task/a//g/format";
    // The two replicas restart in turn.
    for (const stage of [0, 0, 1, 1, 2, 2, 3, 2, 3, 3, 2, 2, 1, 2, 1, 1, 0, 0]) {
      const q = client();
      const { send, start } = open(q, stage);
      await send(String(sent.push(String(sent.length + 1))));
      if (replicas.length === 2) await replicas[0].worker.drain().then(() => replicas.shift().q.close());
      replicas.push({ q, send, worker: start(seen) });
      for (const replica of replicas) await replica.send(String(sent.push(String(sent.length + 1))));
      for (let waits = 0; waits === 0 || (seen.length < sent.length && waits < 50); waits++) await sleep(200);
      marks.push((await q.kv.get(mark)) ? 1 : 0);
    }
    assert.deepEqual(
      seen.toSorted((a, b) => a - b),
      sent,
    );
    assert.equal(marks.join(""), "000000111111000000");
    assert.match(warned(), /accepts plain text again/);
    assert.doesNotMatch(warned(), /KEY_MISSING|NOT_ENCRYPTED/);
  });

  scenario(`${kind}: decryptOnly sends while the mark is set`, async ({ client }) => {
    const { send } = open(client(), 1);
    await send("first");
    await open(client(), 3).send("secret");
    await send("second");
    await assert.rejects(open(client(), 0).send("third"), { code: "ENCRYPTION_KEY_MISSING" });
  });
}

scenario("decryptOnly sends a task a message while the mark is set", async ({ client }) => {
  const typeAt = (stage) => client().tasks.type("a", at(stage));
  const handle = await typeAt(1).submit("first");
  await typeAt(3).submit("secret");
  await handle.send("note", "second");
  await assert.rejects(typeAt(0).handle(handle.id).send("note", "third"), { code: "ENCRYPTION_KEY_MISSING" });
});

for (const kind of ["queue", "topic"] as const) {
  const open = KINDS[kind];
  const consume = async ({ client, sleep }, stage) => {
    const seen = [];
    const worker = open(client(), stage).start(seen);
    await sleep(7_000);
    await worker.drain();
    return seen;
  };

  for (const isOutage of [false, true]) {
    scenario(`${kind}: a consumer without the codec leaves ciphertext; outage: ${isOutage}`, async (tools) => {
      const q = tools.client();
      const txn = q.store.txn.bind(q.store);
      let failures = isOutage ? 1 : 0;
      q.store.txn = (request, call) =>
        request.compare[0]?.key.endsWith("/rollout") && failures-- > 0
          ? Promise.reject(new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, "no leader"))
          : txn(request, call);
      await open(q, 2).send("secret");
      assert.deepEqual(await consume(tools, 0), []);
      assert.match(tools.warned(), /QUORATE_ENCRYPTION_KEY_MISSING/);
      assert.deepEqual(await consume(tools, 1), ["secret"]);
    });
  }

  scenario(`${kind}: text that looks like a ciphertext is delivered`, async (tools) => {
    for (const stage of [0, 1, 0]) {
      await open(tools.client(), stage).send(LOOKALIKE);
      assert.deepEqual(await consume(tools, stage), [LOOKALIKE]);
    }
  });

  scenario(`${kind}: a plain reason is never decrypted`, async ({ client }) => {
    const [{ send, source }, reason] = [open(client(), 1), at(3).codec.encode("secret")];
    await send("value");
    await (await source.consumer().receive())[0].reject(reason);
    assert.partialDeepStrictEqual(await Array.fromAsync(source.deadLetters.list()), [{ reason }]);
  });

  scenario(`${kind}: a plain message survives the early removal of allowPlaintext`, async (tools) => {
    const { send, source } = open(tools.client(), 1);
    await send("123");
    assert.deepEqual(await consume(tools, 3), []);
    assert.match(tools.warned(), /QUORATE_NOT_ENCRYPTED/);
    for await (const { messageId, offset } of source.deadLetters.list())
      await source.deadLetters.replay(messageId ?? offset);
    assert.deepEqual(await consume(tools, 2), ["123"]);
  });
}

scenario("adjacent stages read each other's keys", async ({ client }) => {
  const { kv } = client();
  const views = [0, 1, 2, 3].map((stage) => kv.of(at(stage, text).codec ?? text));
  for (const value of ["123", "", '"ü"', "quorate.enc: a prefix"]) {
    for (const [stage, view] of views.entries()) {
      await view.put("k", value);
      assert.equal((await kv.get("k")).value === value, stage < 2);
      for (const reader of views.slice(Math.max(0, stage - 1), stage + 2))
        assert.equal((await reader.get("k")).value, value);
    }
  }
});

scenario("the codec of plain values must be named", async ({ client }) => {
  const q = client();
  for (const options of [at(1), at(2)]) {
    for (const open of [() => q.queue("a", options), () => q.topic("a", options), () => q.kv.of(options.codec)])
      assert.throws(open, { code: "INVALID_ARGUMENT", message: /text or JSON/ });
  }
  assert.throws(() => at(2).codec.decode(Buffer.from("hello")), { code: "NOT_JSON" });
  assert.throws(() => at(2, json()).codec.decode(Buffer.from("hello")), { code: "NOT_JSON" });
  assert.throws(() => at(2).codec.decode(Buffer.from('{"a":')), { code: "NOT_JSON" });
  const named = encrypted({ keys, decryptOnly: true, plaintextCodec: text });
  assert.equal(named.encode("123"), "123");
  for (const stored of ["123", at(2).codec.encode("123")]) assert.equal(named.decode(Buffer.from(stored)), "123");
  for (const bad of [{ decryptOnly: 1 }, { decryptOnly: true, allowPlaintext: false }, { plaintextCodec: named }]) {
    assert.throws(() => encrypted({ keys, ...bad }), { code: "INVALID_ARGUMENT" });
  }
});

/** The stages of the submitter, of the first worker, and of the worker that comes too early. */
for (const [submitter, first, early] of [
  [0, 0, 3],
  [2, 1, 3],
  [2, 2, 0],
  [1, 2, 0],
]) {
  for (const ending of ["cancel", "late cancel", "finish"]) {
    scenario(`a workflow of stages ${submitter} and ${first} waits at ${early}: ${ending}`, async (tools) => {
      const { client, sleep, warned } = tools;
      const cleaned = [];
      const handler = async (input, task) => {
        task.onCancel("outer", () => void cleaned.push(input));
        const made = await task.step("make", () => "made");
        task.onCancel("inner", () => void cleaned.push(made));
        await task.sleep("pause", 5_000);
        return made;
      };
      const run = async (stage, ms) => {
        const worker = client()
          .tasks.define("w", handler, { ...at(stage), attempts: 1 })
          .start();
        await sleep(ms);
        await worker.drain();
      };
      const { id } = await client().tasks.type("w", at(submitter)).submit("input");
      const handle = client().tasks.type("w", at(2)).handle(id);
      await run(first, 2_000);
      if (ending === "cancel") await handle.cancel();
      await Promise.all([run(early, 12_000), ending === "late cancel" && sleep(6_000).then(() => handle.cancel())]);
      assert.match(warned(), early === 3 ? /QUORATE_NOT_ENCRYPTED/ : /QUORATE_ENCRYPTION_KEY_MISSING/);
      await run(2, 7_000);
      const expected = ending === "finish" ? ["done", []] : ["cancelled", ["made", "input"]];
      assert.deepEqual([(await handle.status()).state, cleaned], expected);
    });
  }
}

for (const [stage, state] of [
  [0, "failed"],
  [1, "waiting"],
] as const) {
  scenario(`a new plain task of stage ${stage} is ${state} at stage 3`, async ({ client, sleep, warned }) => {
    const handle = await client().tasks.type("t", at(stage)).submit(1);
    const worker = client().tasks.type("t", at(3)).work(String);
    await sleep(7_000);
    await worker.drain();
    assert.equal((await handle.status()).state, state);
    assert.match(warned(), /QUORATE_NOT_ENCRYPTED/);
  });
}

scenario("a schedule that was not put again loses no run at stage 3", async ({ client, sleep }) => {
  const [plain, strict, seen] = [client(), client(), []];
  plain.tasks.type("a", at(1));
  await plain.schedules.put("s", { everyMs: 1_000, task: "a", input: "plain" });
  const worker = KINDS.task(strict, 3).start(seen);
  await Promise.race([strict.schedules.run(), sleep(3_500)]);
  await worker.drain();
  await strict.close();
  assert.deepEqual(seen, []);
  KINDS.task(client(), 2).start(seen);
  await sleep(7_000);
  assert.deepEqual(seen, ["plain", "plain", "plain"]);
});

scenario("a plain schedule passes the mark only after a rollout", async ({ client }) => {
  const { schedules } = client();
  await schedules.put("s", { everyMs: 1e9, task: "a", input: "plain" });
  await KINDS.task(client(), 3).send("secret");
  await assert.rejects(schedules.trigger("s"), { code: "ENCRYPTION_KEY_MISSING" });
  await KINDS.task(client(), 2).send("secret");
  assert.equal((await schedules.trigger("s")).duplicate, false);
});
