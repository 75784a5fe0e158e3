/** The table of failing steps, filled by real workers of each kind. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory, temporaryDirectory } from "../../upgrades/releases.ts";
import { endpoint, secrets } from "../http/handler-fixture.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

const skip = missing(CHROMIUM) || missingHistory(LATEST);
const MESSAGE = "HTTP 503: <b>Service Unavailable</b>";

test("the dashboard shows failing steps, also after a released worker has added its counts", { skip }, async (t) => {
  await using dashboard = await startDashboard();
  const { q, url, endpoints, call } = dashboard;
  const failOnce = async (client, name, handler, options = {}) => {
    const type = client.tasks.define(name, handler, { attempts: 1, ...options });
    const worker = type.start().on("failed", () => undefined);
    await assert.rejects((await type.submit(null, { id: client === q ? "new" : "old" })).result());
    // A paused worker still reports after a minute. One that stops may give up its write on a loaded machine.
    await worker.pause();
  };
  const reported = (count) =>
    eventually(
      `${count} failed tasks are reported`,
      async () => {
        const { buckets } = await call("getActivity", { period: "hour" });
        assert.equal(
          buckets.reduce((sum, { failed }) => sum + failed, 0),
          count,
        );
      },
      { withinMs: 120_000 },
    );
  const step =
    (name, attempts, run = () => Promise.reject(new Error(MESSAGE))) =>
    (_, task) =>
      task.step(name, run, { attempts, retry: () => 0 });
  const module = join(temporaryDirectory(), "render.mjs");
  writeFileSync(module, 'export default () => { throw new RangeError("no such page"); };');
  const render = isolated(module, { kind: "step" });
  const service = await endpoint(t, () => [500, ""]);
  const callback = { url: `${service.url}/tasks/hook`, timeoutMs: 60_000 };

  await failOnce(q, "order", step("ship 17", 4));
  await failOnce(q, "pay", step("charge", 3), { codec: encrypted({ keys: [{ id: "a", secret: randomBytes(32) }] }) });
  await failOnce(
    q,
    "invoice",
    step("render", 2, (context) => render(null, context)),
  );
  await failOnce(q, "hook", httpHandler(service.url, { secrets, callback }));
  await reported(4);
  await using released = await (await importEntryPoint(checkOut(LATEST), ".")).connect(endpoints);
  await failOnce(released, "order", step("ship 17", 4));
  await reported(5);

  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, `${url}#/overview`);
  const table = page.getByRole("table", { name: "Failing steps" });
  await table.waitFor();
  const rows = [
    ["ship *", "8", `Error: ${MESSAGE}`, "order old"],
    ["charge", "3", 'Error: [encrypted with the key "a"]', "pay new"],
    ["render", "2", "RangeError: no such page", "invoice new"],
  ];
  assert.deepEqual(await table.locator("td:not(:last-child)").allTextContents(), rows.flat());
  await table.getByRole("link", { name: "order old" }).click();
  await page.getByText("ship 17").first().waitFor();
  assert.deepEqual(problems, []);
});
