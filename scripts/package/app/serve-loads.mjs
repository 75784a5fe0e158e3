// Prints the name of each file that `quorate serve` has loaded when it serves clients, as JSON.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

const [cli, clientPort, peerPort] = process.argv.slice(2);
const directory = mkdtempSync(resolve("serve-"));
const [hook, list] = ["hook.cjs", "loaded.txt"].map((name) => join(directory, name));
writeFileSync(
  hook,
  `const { appendFileSync } = require("node:fs");
  require("node:module").registerHooks({
    load: (url, context, next) => (appendFileSync(${JSON.stringify(list)}, url + "\\n"), next(url, context)),
  });`,
);
const [client, peer] = [clientPort, peerPort].map((port) => `http://127.0.0.1:${port}`);
const flags = [
  `--data-dir=${join(directory, "data")}`,
  `--listen-client-urls=${client}`,
  `--advertise-client-urls=${client}`,
  `--listen-peer-urls=${peer}`,
  `--initial-advertise-peer-urls=${peer}`,
];
const env = { ...process.env, NODE_OPTIONS: `--require ${JSON.stringify(hook)}` };
const member = spawn(process.execPath, [cli, "serve", ...flags], { env, stdio: ["ignore", "ignore", "inherit"] });
const exited = once(member, "exit");
while (!(await fetch(`${client}/health`).catch(() => null))?.ok) {
  if (member.exitCode !== null) throw new Error(`serve has exited with code ${member.exitCode}`);
  await pause(50);
}
const loaded = readFileSync(list, "utf8").trim().split("\n");
member.kill();
await exited;
console.log(JSON.stringify([...new Set(loaded.map((url) => basename(url)))]));
