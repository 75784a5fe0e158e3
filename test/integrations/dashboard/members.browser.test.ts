/** Which members the overview blames, as a cluster loses a link, its quorum, and then every member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";

test("the pages name the members to repair, and the age of old data", { skip: missing(CHROMIUM) }, async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  await using stack = new AsyncDisposableStack();
  const cluster = stack.adopt(await ClusterUnderTest.start({ size: 3, proxied: true }), (it) => it.stop());
  const { endpoints, links } = cluster;
  const { url } = stack.adopt(await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints }), (it) => it.close());
  const browser = stack.use(await launchBrowser());
  const { page, problems } = await openPage(browser, url);
  const incident = (text: string | RegExp) =>
    page.getByRole("region", { name: "Needs attention" }).getByRole("alert").getByText(text);
  await page.getByText("No incidents").waitFor();

  await t.test("a member that is cut off from its peers", async () => {
    const [isolated] = cluster.others(await cluster.leader());
    links.cut([isolated], cluster.others(isolated));
    await incident(`Member ${isolated.name} reports no leader. Check its peer connections`).waitFor();
    assert.equal(await incident(/unreachable|quorum/).count(), 0);
    links.heal();
    await page.getByText("No incidents").waitFor();
  });

  const { page: owners } = await openPage(browser, `${url}#/partitions?name=rooms`);
  {
    await using q = await connect(endpoints, { timeoutMs: 60_000, sessionTtlMs: 120_000 });
    const stop = new AbortController();
    const owning = q.partitions("rooms", { count: 2 }).own(() => undefined, { value: "web-1", signal: stop.signal });
    await owners.getByText("web-1").first().waitFor();
    stop.abort();
    await owning;
  }
  const [first, second, survivor] = cluster.members;

  await t.test("a lost quorum", async () => {
    await Promise.all([first.end("SIGKILL"), second.end("SIGKILL")]);
    await incident(/Next step: Start (\S+) or (\S+)\./).waitFor();
    const [, ...named] = /Start (\S+) or (\S+)\./.exec(await incident(/Next step: Start/).innerText());
    assert.deepEqual(new Set(named), new Set([first.name, second.name]));
    assert.equal(await incident(`Member ${survivor.name}`).count(), 0);
  });

  await t.test("no member", async () => {
    await survivor.end("SIGKILL");
    await owners.getByRole("alert").getByText("connection refused").waitFor();
    await owners.getByText(/The data below was read .+ ago/).waitFor();
    assert.doesNotMatch(await owners.getByRole("alert").innerText(), /no response within|partitions\//);
  });
  assert.deepEqual(problems, []);
});
