/** Runs the table of causes, and the views of steps, logs and times, through the library, the CLI and maybe a browser. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, test } from "node:test";
import { connect as connectPostgres } from "../../../../src/backends/postgres/index.ts";
import { serveDashboard } from "../../../../src/dashboard/server/server.ts";
import { connect } from "../../../../src/index.ts";
import { encrypted } from "../../../../src/integrations/encryption/index.ts";
import { cli, succeeds } from "../../../backends/postgres/run-cli.ts";
import { ClusterUnderTest } from "../../../support/cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { PostgresServer } from "../../../support/postgres-server.ts";
import { CAUSES, KEY, patternOf, WAIT } from "./causes.ts";

const PATIENT = { connectTimeoutMs: 120_000, timeoutMs: 120_000, sessionTtlMs: 120_000 };
const ISO_TIME = String.raw`\d{4}-\d\d-\d\dT[\d:.]+Z`;

export async function onMember(stack) {
  const cluster = stack.adopt(await ClusterUnderTest.start({ size: 1, target: "quorate" }), (each) => each.stop());
  return { endpoint: cluster.endpoints[0], open: () => connect(cluster.endpoints, PATIENT) };
}

export async function onPostgres(stack) {
  const { connectionString } = stack.adopt(await PostgresServer.start(), (each) => each.stop());
  return { endpoint: connectionString, open: () => connectPostgres(connectionString, PATIENT) };
}

/** @param browsers the module that drives Chromium, to check the dashboard too */
export function testFrontEnds(startStore, browsers?) {
  const stack = new AsyncDisposableStack();
  let q, observer, env, visit;
  before(async () => {
    const { endpoint, open } = await startStore(stack);
    env = { QUORATE_ENDPOINTS: endpoint, QUORATE_DIAL_TIMEOUT: "2m" };
    // Its handlers end only when they are aborted.
    q = stack.adopt(await open(), (client) => client.close({ timeoutMs: 1_000 }));
    // It knows the limits only from the store.
    observer = stack.use(await open());
    if (browsers === undefined) return;
    const listen = { host: "127.0.0.1", port: 0 };
    const { url } = stack.adopt(await serveDashboard(listen, { client: observer }), (each) => each.close());
    const { page, problems } = await browsers.openPage(stack.use(await browsers.launchBrowser()), url);
    stack.defer(() => assert.deepEqual(problems, []));
    visit = (parameters) => page.goto(`${url}#/tasks?${new URLSearchParams(parameters).toString()}`).then(() => page);
  });
  after(() => stack.disposeAsync());
  const task = (...args) => succeeds(["task", ...args], env);

  for (const [at, [name, { options, arrange, heldBy, endsWithinMs, sentence }]] of Object.entries(CAUSES).entries()) {
    test(`a task says that it is held by ${name}`, async () => {
      const type = `hold-${at}`;
      await arrange(q.tasks.type(type, options));
      const check = ({ heldBy: { until = Number.NaN, ...found } = {} }) => {
        if (endsWithinMs === undefined) Object.assign(found, until && { until });
        else assert.ok(Math.abs(until - Date.now() - endsWithinMs) < endsWithinMs / 10, `it ends at ${until}`);
        assert.deepEqual(found, { ...heldBy, tasks: heldBy.tasks.map((id) => ({ type, id })) });
      };
      const handle = observer.tasks.type(type).handle("held");
      await eventually("the library names the cause", () => handle.status({ details: true }).then(check), WAIT);

      const words = { task: (id) => `"${id}"`, key: `"${KEY}"`, type: `"${type}"`, time: ISO_TIME };
      const printed = new RegExp(`(\t|; )${patternOf(sentence, words)}$`, "m");
      // A task that keeps its slot is claimed once more before it waits.
      const checkCommands = async () => {
        assert.match(await task("status", type, "held"), printed);
        assert.match(await task("status", type, "held", "--details"), printed);
        check(JSON.parse(await task("status", type, "held", "-w", "json")));
      };
      await eventually("the CLI names the cause", checkCommands, WAIT);
      if (visit === undefined) return;

      const page = await visit({ type, id: "held" });
      await page.getByRole("link", { name: type, exact: true }).first().waitFor();
      const hasText = new RegExp(`^${patternOf(sentence, { task: String, key: KEY, type, time: "\\d.*\\d{4}.*" })}$`);
      const shown = page.locator("dd", { hasText });
      await shown.waitFor();
      const targets = await shown.getByRole("link").evaluateAll((links) => links.map(({ hash }) => hash));
      const expected = Array.from(sentence.matchAll(/\[(\w+)\]|\{(\w+)\}/g), ([, id, subject]) => ({
        type,
        ...(id ? { id } : subject === "key" && { key: KEY }),
      }));
      assert.deepEqual(
        targets.map((hash) => Object.fromEntries(new URLSearchParams(hash.split("?")[1]))),
        expected,
      );
    });
  }

  test("the steps of a type are compared, and a task's log and times are printed", async () => {
    const secret = randomBytes(32);
    const handler = async (ms, run) => {
      run.log("two\nlines");
      await run.step("send 17", (step) => new Promise((done) => setTimeout(done, ms, step.log("\u001b[2Jsent"))));
      await run.sleep("cool down", 1);
    };
    const type = q.tasks.define("mail", handler, { codec: encrypted({ keys: [{ id: "a", secret }] }) });
    type.start();
    await (await type.submit(50, { id: "slow" })).result();
    const { steps, submittedAt, finishedAt } = await type.handle("slow").status({ details: true });

    const { stdout, stderr } = await cli(["task", "steps", "mail"], env);
    assert.match(stdout, /^KIND\tNAME.*\nstep\tsend \*\t1(\t\w\S*s){3}\tslow\nsleep\tcool down\t1\t.*\tslow\n$/);
    assert.match(stderr, /^Sample: the latest finished task\./);
    assert.match(await task("steps", "mail", "-w", "table"), /send \*.*\n\n.*KIND.*cool down/s);
    const [row] = JSON.parse(await task("steps", "mail", "-w", "json")).steps;
    assert.deepEqual(row.slowest, { id: "slow", ms: Math.round(steps[0].finishedAt - steps[0].startedAt) });
    assert.match((await cli(["task", "steps", "unused"], env)).stderr, /has no finished tasks/);

    assert.match(await task("logs", "mail", "slow"), /\[encrypted with the key "a"\]/);
    const keys = { ...env, QUORATE_ENCRYPTION_KEYS: JSON.stringify([{ id: "a", secret: secret.toString("base64") }]) };
    const lines = new RegExp(`^${ISO_TIME}\t1\t\ttwo\n\t\t\tlines\n${ISO_TIME}\t1\tsend 17\t\\\\\\w+\\[2Jsent\n$`);
    assert.match(await succeeds("task logs mail slow", keys), lines);
    assert.equal(JSON.parse(await succeeds("task logs mail slow -w json", keys)).lines[0].message, "two\nlines");
    assert.match((await cli("task logs mail nobody", env)).stderr, /nobody/);

    const [listed] = JSON.parse(await task("list", "mail", "-w", "json")).tasks;
    assert.deepEqual([listed.submittedAt, listed.finishedAt], [submittedAt, finishedAt]);
    assert.match(await task("list", "mail", "-w", "table"), new RegExp(`slow.*${ISO_TIME}.*${ISO_TIME}`));
    if (visit === undefined) return;

    const page = await visit({ type: "mail" });
    await page.getByRole("button", { name: "Step durations" }).click();
    await page.getByText("Sample: the latest finished task.").waitFor();
    await page.getByRole("table", { name: "Waits" }).getByText("cool down").waitFor();
    const cells = page.getByRole("table", { name: "Steps" }).getByRole("cell");
    assert.match((await cells.allTextContents()).join("|"), /^send \*\|1(\|[\d.]+ m?s){3}\|slow$/);
    await cells.getByRole("link", { name: "slow" }).click();
    await page.getByText("send 17").first().waitFor();
  });
}
