/** Errors for common mistakes name their remedy. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { decodeBody } from "../../../src/brokers/encoding.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { authProblems } from "../../../src/server/member/access/settings.ts";
import { addClient } from "../../jobs/program.ts";

test("task.sleep() with an ISO string names Date", async () => {
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.define("late", (_, task) => task.sleep("until", "2030-01-01T00:00:00Z"));
  type.start();
  const task = await world.runUntil(type.submit(null));
  await assert.rejects(world.runUntil(task.result()), /or a Date/);
});

test("a weight of 0 names drain()", async () => {
  const world = new MemoryWorld();
  const instance = { service: "web", address: "127.0.0.1", port: 80, weight: 0 };
  await assert.rejects(
    async () => await world.runUntil(addClient(world).q.services.register(instance)),
    /weight is 0.*drain\(\)/,
  );
});

test("the dead letter of a tombstone under json() says so, and that of an empty message does not", () => {
  assert.match(decodeBody(json(), null).reason, /tombstone.*a codec that accepts empty input/);
  assert.match(decodeBody(json(), new Uint8Array()).reason, /not valid JSON/);
});

test("a JWT key in UTF-16 names the encoding", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-jwt-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const pem = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ type: "pkcs8", format: "pem" });
  writeFileSync(join(folder, "key"), `\ufeff${String(pem)}`, "utf16le");
  const authToken = `jwt,sign-method=ES256,priv-key=${join(folder, "key")}`;
  assert.match(authProblems({ authToken }).join(), /is UTF-16; save it as UTF-8/);
});
