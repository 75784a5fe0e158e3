/** What the pages say while members are down. Nothing may look current that the dashboard could not read again. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { Page } from "playwright-core";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { connect } from "../../../src/index.ts";
import { RunningCommand } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";

const options = { skip: missing(CHROMIUM) };
const incident = (page: Page, text: string | RegExp) =>
  page.getByRole("region", { name: "Needs attention" }).getByRole("alert").getByText(text);
const addressOf = ({ endpoint }: { endpoint: string }) => endpoint.replace("http://", "");

async function startCluster(t: TestContext): Promise<ClusterUnderTest> {
  t.mock.method(process, "emitWarning", () => undefined);
  const cluster = await ClusterUnderTest.start({ size: 3 });
  t.after(() => cluster.stop());
  return cluster;
}

async function serve(t: TestContext, endpoints: readonly string[]): Promise<string> {
  const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints });
  t.after(() => server.close());
  return server.url;
}

test("after a full stop with authentication, the pages name the members that are down now", options, async (t) => {
  const cluster = await startCluster(t);
  const [first, second, third] = [cluster.member(0), cluster.member(1), cluster.member(2)];
  const flags = ["--endpoints", cluster.endpoints.join(), "--command-timeout", "1m"];
  for (const words of ["user add root:r", "role add root", "user grant-role root root", "auth enable"])
    assert.equal((await new RunningCommand([...words.split(" "), ...flags]).ended()).code, 0);
  const url = await serve(t, cluster.endpoints);
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, url);
  await page.getByLabel("Username").fill("root");
  await page.getByLabel("Password").fill("r");
  await page.getByLabel("Password").press("Enter");
  await page.getByText("No incidents").waitFor();

  await Promise.all([first.end("SIGKILL"), third.end("SIGKILL")]);
  await incident(page, "1 of 3 members respond").waitFor();
  await second.end("SIGKILL");
  await incident(page, `${addressOf(second)}: connection refused`).waitFor();
  assert.equal(await incident(page, "members respond").count(), 0);

  first.start();
  for (const { name } of [second, third]) await incident(page, `Member ${name} is unreachable`).waitFor();
  assert.equal(await incident(page, `Member ${first.name} is unreachable`).count(), 0);

  // The second dashboard has never been connected.
  for (const address of [url, await serve(t, cluster.endpoints)]) {
    const { page: visitor } = await openPage(browser, address);
    await visitor.getByLabel("Username").waitFor();
    const text = await visitor.getByRole("alert").innerText();
    assert.match(text, /^the cluster has no leader, which a login needs/);
    assert.ok(text.includes(`${addressOf(first)}: it is waiting for a leader`), text);
    assert.ok(text.includes(`${addressOf(second)}: connection refused`), text);
    await visitor.close();
  }
  assert.deepEqual(problems, []);
});

test("the loss of the only endpoint is named, and old data has its age", options, async (t) => {
  const cluster = await startCluster(t);
  const only = cluster.member(0);
  await using q = await connect(cluster.endpoints, { timeoutMs: 60_000, sessionTtlMs: 120_000 });
  await q.lock("billing").acquire();
  const url = await serve(t, [only.endpoint]);
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, url);
  const { page: locks } = await openPage(browser, `${url}#/locks`);
  await page.getByText("3 of 3").first().waitFor();
  await locks.getByText("billing").waitFor();

  await only.end("SIGKILL");
  const refused = `${addressOf(only)}: connection refused`;
  await incident(page, refused).waitFor();
  assert.equal(await page.getByText(/3 of 3|lost its quorum/).count(), 0);
  await locks.getByRole("alert").getByText(refused).waitFor();
  await locks.getByText(/The data below was read .+ ago/).waitFor();

  only.start();
  await page.getByText("No incidents").waitFor();
  assert.deepEqual(problems, []);
});
