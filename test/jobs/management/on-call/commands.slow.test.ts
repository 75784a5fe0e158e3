/** What `task status` transfers, and the histogram of `quorate worker --step-durations`, on a member. */
import assert from "node:assert/strict";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { RemoteStore } from "../../../../src/index.ts";
import { fails, succeeds } from "../../../backends/postgres/run-cli.ts";
import { RunningCommand } from "../../../cli/command.ts";
import { onMember } from "./front-ends.ts";

const stack = new AsyncDisposableStack();
let q, env;
before(async () => {
  const { endpoint, open } = await onMember(stack);
  env = { QUORATE_ENDPOINTS: endpoint, QUORATE_DIAL_TIMEOUT: "2m" };
  q = stack.use(await open());
  stack.defer(() => RunningCommand.killAll());
});
after(() => stack.disposeAsync());

test("task status says what holds a task without reading its input", async (t) => {
  await q.tasks.type("large").submit("x".repeat(1_000_000), { id: "a" });
  const spies = ["range", "txn"].map((method) => t.mock.method(RemoteStore.prototype, method));
  assert.match(await succeeds("task status large a", env), /^waiting\t0\tno worker of type "large"/);
  const replies = await Array.fromAsync(spies.flatMap(({ mock }) => mock.calls.map(({ result }) => result)));
  const bytes = JSON.stringify(replies, (_, value) => (typeof value === "bigint" ? 0 : value)).length;
  assert.ok(bytes > 0 && bytes < 50_000, `${bytes} bytes`);
});

test("a worker serves the histogram of steps only with --step-durations", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "quorate-steps-"));
  const file = join(folder.path, "handlers.mjs");
  await writeFile(file, 'export default { order: (n, task) => task.step("charge " + n, () => n) };');
  await fails(2, /--step-durations needs --metrics-port/, ["worker", file, "--step-durations"], env);
  const counted = 'quorate_step_duration_seconds_count{quorate_task_type="order",quorate_step_name="charge *"} 1';
  for (const [flags, expected] of [
    [["--step-durations"], [counted]],
    [[], []],
  ]) {
    const worker = new RunningCommand(["worker", file, "--metrics-port=0", ...flags], { env });
    await (await q.tasks.type("order").submit(17)).result();
    const [, url] = await worker.waitForOutput(/at (http:\S+)\n/);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    assert.deepEqual(metrics.match(/^quorate_step_duration_seconds_count.*/gm) ?? [], expected);
    worker.signal("SIGTERM");
    assert.equal((await worker.ended()).code, 0);
  }
});
