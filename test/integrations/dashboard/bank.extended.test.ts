import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";

const skip = missing(CHROMIUM) || (process.platform === "win32" && "Windows cannot freeze a process");

test("the dashboard shows the bank at work, and names what is frozen", { skip, timeout: 900_000 }, async (t) => {
  const script = join(import.meta.dirname, "../../../scripts/example.mjs");
  const bank = spawn(process.execPath, [script, "bank"], { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(bank, "exit");
  t.after(async () => {
    bank.kill("SIGINT");
    await exited;
  });
  let output = "";
  bank.stdout.setEncoding("utf8").on("data", (text) => (output += text));
  const printedUrl = async () => /Dashboard: +(\S+)\n/.exec(output)?.[1] ?? assert.fail(output);
  const url = await eventually("the bank serves", printedUrl, { withinMs: 300_000 });
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, url);
  const attention = page.getByRole("region", { name: "Needs attention" });
  const isClear = () => attention.getByText("No incidents").waitFor({ timeout: 180_000 });

  await isClear();
  await page.getByRole("group", { name: "Members" }).first().getByText("3 of 3").waitFor();
  const partitions = page.getByRole("group", { name: "Partitions" });
  await partitions.getByText("8", { exact: true }).waitFor();
  await partitions.getByText("of 8 owned").waitFor();
  await page.getByText(/^[1-9]\d* committed, /).waitFor();
  for (const name of ["east", "auditor", "west-statements"]) {
    const { y } = await page.getByRole("link", { name, exact: true }).boundingBox();
    assert.ok(y < page.viewportSize().height, `${name} is on the first screen`);
  }

  /** Freezes the processes whose names match, until `check` ends. Then waits for the incident to clear. */
  async function whileFrozen(pattern, count, check) {
    const pids = new Map([...output.matchAll(/(\S+): serving as process (\d+)/g)].map(([, name, pid]) => [name, pid]));
    const frozen = [...pids].filter(([name]) => pattern.test(name)).map(([, pid]) => Number(pid));
    assert.equal(frozen.length, count, [...pids.keys()].join());
    for (const pid of frozen) process.kill(pid, "SIGSTOP");
    try {
      await check();
    } finally {
      for (const pid of frozen) process.kill(pid, "SIGCONT");
    }
    await isClear();
  }

  /** The virtual-time tests check how soon. */
  async function names(participant) {
    const start = performance.now();
    await attention.getByRole("link", { name: `Participant ${participant}` }).waitFor();
    t.diagnostic(`${participant} was named after ${Math.round(performance.now() - start)} ms`);
    assert.equal(await attention.getByRole("link", { name: /^Participant / }).count(), 1);
  }

  await whileFrozen(/^west-store$/, 1, () => names("west"));
  await whileFrozen(/^east-\d$/, 2, async () => {
    await names("east");
    await page.getByRole("row", { name: /^east No instances last seen at/ }).waitFor();
  });
  await whileFrozen(/^member-[12]$/, 2, async () => {
    await attention.getByText(/The cluster .*lost its quorum/).waitFor();
  });
  assert.deepEqual(problems, []);
});
