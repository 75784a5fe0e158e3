import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { warningsAbout } from "../conformance/policy.ts";
import { soak } from "../messages/soak.ts";
import { RABBITMQ, RabbitServer } from "./server.ts";
import { next, open } from "./setup.ts";

const skip = missing(RABBITMQ);
const LIMIT = { withinMs: 60_000, everyMs: 500 };
let nodes: RabbitServer[] = [];
const url = () => `amqp://${nodes.map(({ port }) => `127.0.0.1:${port}`).join(",")}`;

function formed(): Promise<void> {
  const check = async () => assert.equal(await nodes[0].evaluate("length(rabbit_nodes:list_running())"), "3");
  return eventually("all three nodes run in one cluster", check, LIMIT);
}

before(async () => {
  if (skip) return;
  nodes = await RabbitServer.cluster(3);
  await formed();
});
after(() => Promise.all(nodes.map((node) => node.stop())));

test("a client skips a node that is at its connection limit", { skip }, async (t) => {
  const limit = (max) => nodes[0].evaluate(`application:set_env(rabbit, connection_max, ${max})`);
  t.after(() => limit("infinity"));
  await limit(0);
  await assert.rejects(open(t, nodes[0].url), { code: "PERMISSION_DENIED" });
  await (await open(t, url())).queue("full").send("x");
});

test("senders and idle consumers leave a node that is cut off", { skip }, async (t) => {
  const options = { requestTimeoutMs: 15_000 };
  const queueOn = async (name, at = url()) => (await open(t, at, options)).queue(name);
  const send = (queue, value) => eventually(`${value} is confirmed`, () => queue.send(value), LIMIT);
  const handled = new Set<string>();
  const isHandled = (value) => eventually(`${value} is handled`, () => assert.ok(handled.has(value)), LIMIT);
  const senders = new Map();
  // A queue's leader is on the node that declared it.
  for (const [index, name] of ["led by the node", "led by another"].entries()) {
    await (await open(t, nodes[index].url)).queue(name).send(name);
    (await queueOn(name)).process(async ({ value }) => void handled.add(value));
    senders.set(name, await queueOn(name));
    await send(senders.get(name), `${name}, before`);
    await isHandled(`${name}, before`);
  }
  await (await open(t, nodes[0].url)).queue("waiting").send("x");
  // This client knows no other host. Its own port identifies its warnings.
  using proxy = await FaultProxy.start(nodes[0].port);
  const confined = await queueOn("led by the node", `amqp://127.0.0.1:${proxy.port}`);
  await send(confined, "confined");
  await isHandled("confined");
  using warnings = warningsAbout(proxy.port);

  await nodes[0].isolate(true);
  try {
    await Promise.all([
      ...[...senders].flatMap(([name, queue]) => [
        send(queue, `${name}, during`).then(() => isHandled(`${name}, during`)),
        queueOn(name).then((fresh) => send(fresh, `${name}, new client`)),
      ]),
      queueOn("new queue").then((queue) => send(queue, "new queue")),
      (async () => next((await queueOn("waiting")).consumer()))(),
      assert.rejects(confined.send("x")).then(() => assert.rejects(confined.send("y"))),
    ]);
    assert.deepEqual(warnings.codes, ["QUORATE_STALLED"]);
  } finally {
    await nodes[0].isolate(false);
    await formed();
  }
  await send(confined, "healed");
  await eventually("the recovery", () => assert.equal(warnings.codes[1], "QUORATE_RECOVERED"), LIMIT);
});

test("no confirmed message is lost while each of three nodes is killed", { skip }, async (t) => {
  const report = await soak({
    kind: "queue",
    module: new URL("../../../src/backends/rabbitmq/index.ts", import.meta.url),
    url: url(),
    options: { connectTimeoutMs: 60_000 },
    faults: nodes.flatMap((node) => [() => node.kill(), () => node.start()]),
  });
  t.diagnostic(JSON.stringify(report));
});
