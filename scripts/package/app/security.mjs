// Tests certificates and JWT logins. They need libraries that are loaded on first use, both in the embedded member's
// worker script and in the bundle's chunks.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { start } from "quorate";

const directory = mkdtempSync("security-");
const url = process.env.CLIENT_URL.replace("http:", "https:");
const bin = "node_modules/quorate/bin/quorate";
const cli = (line) => promisify(execFile)(process.execPath, [bin, ...line.split(" ")]);
const client = (line) =>
  cli(`${line} --endpoints ${url} --insecure-skip-tls-verify --dial-timeout 1m --command-timeout 1m`);

await cli(`certs --out ${directory}`);
const [ca, root] = ["ca", "user-root"].map((name) => new X509Certificate(readFileSync(`${directory}/${name}.crt`)));
assert.ok(root.verify(ca.publicKey));

const dataDir = `${directory}/data`;
const authToken = `jwt,sign-method=ES256,priv-key=${directory}/user-root.key`;
const embedded = await start({ dataDir, listenClientUrls: [url], autoTls: true, authToken });
for (const line of ["role add root", "user add root:secret", "user grant-role root root", "auth enable"])
  await client(line);
await client("put key value --user root:secret");
await embedded.close();

const server = cli(
  `serve --data-dir ${dataDir} --listen-client-urls ${url} --listen-peer-urls unix://${directory}:0 --auto-tls --auth-token ${authToken}`,
);
try {
  const ready = Promise.withResolvers();
  server.child.stderr.on("data", (text) => text.includes("ready to serve") && ready.resolve());
  await Promise.race([ready.promise, server]);
  assert.equal((await client("get key --user root:secret")).stdout, "key\nvalue\n");
  await assert.rejects(client("get key"), /user name is empty/);
} finally {
  server.child.kill();
  await server;
}
console.log("done");
