// Starts the README's three commands in a copy of the checkout that has only the packages which they install themselves.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { eventually } from "../test/support/eventually.ts";
import { freePort } from "../test/support/ports.ts";
import { installationProblem } from "./installed.mjs";
import { root } from "./package/project.mjs";

const PATIENT = { withinMs: 240_000 };
const clone = mkdtempSync(join(tmpdir(), "quorate-clone-"));
const [, block] = /```sh\n(.*?)\n```/s.exec(readFileSync(join(root, "README.md"), "utf8"));
const documented = block.split("\n").map((line) => line.replace(/\s*#.*/, ""));

before(() => {
  // Otherwise the copy's `npm ci` would replace the checkout's packages.
  assert.equal(installationProblem(root), undefined);
  const listing = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
  const paths = execFileSync("git", listing, { cwd: root, encoding: "utf8" }).split("\0");
  for (const path of paths)
    if (path !== "" && existsSync(join(root, path))) cpSync(join(root, path), join(clone, path));
  symlinkSync(join(root, "node_modules"), join(clone, "node_modules"));
});
after(() => rmSync(clone, { recursive: true, maxRetries: 5 }));

/** Starts a command of the README with further arguments, and interrupts it when the test ends. */
function start(t, command, ...args) {
  assert.ok(documented.includes(command), `the README no longer starts with ${command}`);
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(NODE_TEST|QUORATE)_/.test(name)));
  const npm = spawn("npm", [...command.split(" ").slice(1), "--", ...args], { cwd: clone, env });
  const closed = once(npm, "close");
  let output = "";
  for (const stream of [npm.stdout, npm.stderr]) stream.setEncoding("utf8").on("data", (text) => (output += text));
  t.after(async () => {
    npm.kill("SIGINT");
    await closed;
    assert.ok(!existsSync(join(clone, "tools", "node_modules")), `${command} has installed tools/`);
  });
  const hasEnded = () => npm.exitCode !== null || npm.signalCode !== null;
  return {
    ended: async () => ({ code: (await closed)[0], output }),
    async printed(pattern) {
      const check = async () => assert.ok(pattern.test(output) || hasEnded(), output);
      await eventually(`${command} prints ${pattern}`, check, PATIENT);
      return pattern.exec(output) ?? assert.fail(output);
    },
  };
}

async function textAt(url, request) {
  const response = await fetch(url, request);
  const text = await response.text();
  assert.ok(response.ok, `${url}: ${response.status} ${text}`);
  return text;
}

test("npm run example bank serves its balances", async (t) => {
  const [, url] = await start(t, "npm run example bank").printed(/^Bank: +(\S+)\n/m);
  await eventually("the bank responds", async () => assert.match(await textAt(`${url}/balances`), /ada/), PATIENT);
});

test("npm start serves a write, and its dashboard's script", async (t) => {
  const [port, dashboardPort] = [await freePort([1]), await freePort()];
  const cluster = start(t, "npm start", "--members=1", `--base-port=${port}`, `--dashboard-port=${dashboardPort}`);
  const dashboard = `http://127.0.0.1:${dashboardPort}/`;
  await cluster.printed(new RegExp(`:${dashboardPort}\\b`));
  const put = { method: "POST", body: JSON.stringify({ key: btoa("k"), value: btoa("v") }) };
  assert.match(await textAt(`http://127.0.0.1:${port}/v3/kv/put`, put), /"revision":"\d+"/);
  const [, script] = /<script[^>]* src="([^"]+)"/.exec(await textAt(dashboard));
  assert.match(await textAt(new URL(script, dashboard)), /Needs attention/);
});

// The gate runs all of its files before it installs tools/. These share modules with the build, which needs that folder.
test("npm test passes the tests of the package's contents", async (t) => {
  const files = ["test/manual/packed-examples.test.ts", "scripts/package/plugins.test.mjs"];
  const { code, output } = await start(t, "npm test", "--no-skips", ...files).ended();
  assert.equal(code, 0, output);
});
