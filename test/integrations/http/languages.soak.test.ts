/** The Python example under SIGKILL. This process serves the task API, so callbacks never reach the worker directly. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { connect, nodeListener } from "../../../src/index.ts";
import { digestOf, messageName } from "../../../src/integrations/http/handler/long-job.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { missing, PYTHON } from "../../support/programs.ts";
import { EXAMPLES, service } from "./languages-fixture.ts";

const [ROUNDS, TASKS_PER_ROUND] = [8, 125];
const secrets = "a secret for the tests";

test("a Python service runs 1,000 tasks through kills of both sides, and none is lost", {
  skip: missing(PYTHON),
}, async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1 });
  t.after(() => cluster.stop());
  const endpoint = `http://${cluster.endpoints[0]}`;
  await using q = await connect(endpoint);
  const words = q.tasks.type("words");
  const api = taskApi({ types: [words], authorize: () => true });
  const acknowledged = new Map();
  let callbacks = 0;
  const server = createServer(
    nodeListener(async (request) => {
      const response = await api.fetch(request);
      if (!request.url.endsWith("/callback") || !response.ok) return response;
      acknowledged.set(request.headers.get("authorization"), request.url);
      if (++callbacks % 10 === 0) throw new Error("the response is lost");
      return response;
    }),
  ).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  const [typeUrl, port] = [`http://127.0.0.1:${server.address().port}/tasks/words`, await freePort()];
  const settings = JSON.stringify({ endpoint, serviceUrl: `http://127.0.0.1:${port}`, secrets, typeUrl });
  const python = service(t, ["python3", join(EXAMPLES, "words.py"), "serve", String(port)], {
    SECRETS: JSON.stringify({ default: secrets }),
  });
  const worker = service(t, [process.execPath, join(import.meta.dirname, "languages-worker.ts"), settings]);

  const results = [];
  const submit = async (count) => {
    const body = JSON.stringify({ input: { text: "a ".repeat(count), seconds: count % 4 === 0 ? 0.3 : 0 } });
    const response = await fetch(`${typeUrl}/${count}`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body,
    });
    assert.ok(response.ok, await response.text());
    return await words.handle(String(count)).result({ timeoutMs: 600_000 });
  };
  for (let round = 0; round < ROUNDS; round++) {
    let finished = 0;
    const onFinished = () => finished++;
    for (let i = 0; i < TASKS_PER_ROUND; i++) results.push(submit(results.length).catch(String).finally(onFinished));
    await eventually("the round is in progress", () => assert.ok(finished >= 20), { withinMs: 60_000, everyMs: 5 });
    const victims = [[python], [worker], [python, worker]][round % 3];
    await Promise.all(victims.map(({ kill }) => kill()));
    for (const { start } of victims) start();
  }

  assert.deepEqual(
    await Promise.all(results),
    Array.from({ length: 1_000 }, (_, count) => count),
  );
  // The converse does not hold: a callback can be used although its sender got a 503, or has no response yet.
  assert.ok(acknowledged.size > 0);
  for (const [authorization, url] of acknowledged) {
    const message = messageName(await digestOf(authorization.replace("Bearer ", "")));
    const { steps } = await words.handle(url.split("/").at(-2)).status({ details: true });
    assert.deepEqual([steps.at(-1).name, steps.at(-1).state], [message, "done"], `${url} has completed its task`);
  }
  t.diagnostic(`acknowledged callbacks: ${acknowledged.size}`);
  const errors = [];
  for (const id of results.keys()) errors.push(...(await words.handle(String(id)).status({ details: true })).errors);
  const crashed = errors.filter(({ error }) => error.code === "ATTEMPT_LOST").length;
  t.diagnostic(`attempts lost with the worker: ${crashed}; with the service: ${errors.length - crashed}`);
  assert.ok(crashed > 0 && errors.length > crashed, "the kills of each side have interrupted tasks");
});
