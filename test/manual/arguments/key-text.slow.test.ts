/** A private key that is passed in the wrong option appears in no error of the library. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { connect, start, startMember } from "../../../src/index.ts";
import { freeUrl } from "../../support/ports.ts";

const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
const pem = privateKey.export({ type: "pkcs8", format: "pem" }).toString();
const url = await freeUrl();

async function assertHidden(call: (text: string) => unknown) {
  for (const text of [pem, pem.replaceAll("\n", "\\n"), btoa(pem), pem.replace(/-.*-|\n/g, "")]) {
    await assert.rejects(
      async () => (await call(text))?.stop?.(),
      (error) => {
        assert.ok(!inspect(error).includes(text.slice(40, 55)), inspect(error));
        return true;
      },
    );
  }
}

const SCHEMES = {
  consul: "consul",
  kafka: "kafka",
  kubernetes: "kubernetes",
  postgres: "postgres",
  rabbitmq: "amqp",
  redis: "redis",
  zookeeper: "zk",
};

for (const [backend, scheme] of Object.entries(SCHEMES)) {
  test(`${backend} shows no key that is given as its URL, its options or an option`, async () => {
    const entry = await import(`../../../src/backends/${backend}/index.ts`);
    const own = url.replace("http", scheme);
    await assertHidden((text) => entry.connect(text));
    await assertHidden((text) => entry.connect(own, text));
    await assertHidden((text) => entry.connect(own, { connectTimeoutMs: text }));
  });
}

test("connect shows no key that is given as an endpoint or as tls, but shows other text", async () => {
  await assertHidden((text) => connect(`${url}?key=${text}`));
  await assertHidden((text) => connect(url, { tls: text }));
  await assert.rejects(
    connect(pem),
    /the endpoint is not host:port with a port from 1 to 65535, such as 127.0.0.1:2379$/,
  );
  await assert.rejects(connect(url, { tls: "ca.pem" }), /"ca\.pem"/);
});

test("a member shows no key that is given as a setting", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-key-text-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const peerUrls = [await freeUrl()];
  const member = {
    name: "a",
    dataDir,
    listenClientUrls: [url],
    advertiseClientUrls: [url],
    listenPeerUrls: peerUrls,
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: [{ name: "a", peerUrls }],
    initialClusterState: "new",
    initialClusterToken: "a",
  };
  for (const option of ["name", "engine", "tlsMinVersion"])
    await assertHidden((text) => startMember({ ...member, [option]: text }));
  await assertHidden((text) => startMember({ ...member, cipherSuites: [text] }));
  // Node's own error has the path in its message, its stack and a property.
  await assertHidden((text) => startMember({ ...member, dataDir: join(dataDir, text.replaceAll("/", "").repeat(3)) }));
  await assertHidden((text) => start(text));
  await assert.rejects(startMember({ ...member, engine: "rafd" }), /"rafd"/);
});
