import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Command } from "commander";
import { encryptionOf } from "../client/connection/grpc/tls.ts";
import type { Logger } from "../environment.ts";
import { issueCertificate } from "../shared/node/certificates.ts";
import { Encryption } from "../shared/node/encryption.ts";
import { tlsOf } from "./client-settings.ts";
import type { Terminal } from "./terminal.ts";

const old = issueCertificate({ commonName: "old", days: 1 });
const next = issueCertificate({ commonName: "next", days: 1 });
const otherType = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" }).toString();
const needsPipes = { skip: process.platform === "win32", timeout: 60_000 };

function files(t: TestContext) {
  const dir = mkdtempSync(join(tmpdir(), "quorate-tls-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const [ca, cert, key] = [join(dir, "ca"), join(dir, "cert"), join(dir, "key")] as const;
  writeFileSync(ca, old.cert);
  writeFileSync(cert, old.cert);
  writeFileSync(key, old.key);
  const terminal = { env: { QUORATE_CACERT: ca, QUORATE_CERT: cert, QUORATE_KEY: key } } as unknown as Terminal;
  const command = new Command();
  const current = () => {
    const tls = tlsOf(command, terminal);
    return [tls?.ca, tls?.cert, tls?.key].map((pem) => String(typeof pem === "function" ? pem() : pem));
  };
  return { ca, cert, key, current };
}

function replaceWithPipe(path: string, text: string) {
  rmSync(path);
  execFileSync("mkfifo", [path]);
  execFile("sh", ["-c", 'printf %s "$1" > "$0"', path, text]);
}

test("a command reads renewed files, and keeps the last good ones with a warning", (t) => {
  const { ca, cert, key, current } = files(t);
  const warnings = t.mock.method(process, "emitWarning", () => undefined).mock;
  current();
  for (const [change, expected] of [
    [() => writeFileSync(cert, next.cert), /mismatch/],
    [() => rmSync(key), /key: does not exist/],
    [() => writeFileSync(key, ""), /key is empty/],
    [() => writeFileSync(key, otherType), /needs an ec key/],
    [() => writeFileSync(ca, next.cert + old.cert.slice(0, 99)), /ca ends in the middle/],
  ] as const) {
    change();
    assert.deepEqual(current(), [old.cert, old.cert, old.key]);
    assert.match(String(warnings.calls.at(-1)?.arguments[0]), expected);
  }
  writeFileSync(key, next.key);
  writeFileSync(ca, next.cert);
  assert.deepEqual(current(), [next.cert, next.cert, next.key]);
  rmSync(cert);
  assert.deepEqual(current(), [next.cert, next.cert, next.key]);
});

test("a command reads a pipe once, and still renews the other files", needsPipes, (t) => {
  const { ca, key, current } = files(t);
  replaceWithPipe(key, old.key);
  current();
  writeFileSync(ca, next.cert);
  assert.deepEqual(current(), [next.cert, old.cert, old.key]);
});

test("a member reads a pipe once, and refuses half of a renewal", needsPipes, async (t) => {
  const { ca, cert, key } = files(t);
  replaceWithPipe(cert, old.cert);
  let onLog = (_message: string): void => undefined;
  const log = (_fields: object, message: string) => onLog(message);
  using _member = new Encryption(
    { certFile: cert, keyFile: key, trustedCaFile: ca },
    { side: "client", pollIntervalMs: 5, logger: { info: log, warn: log } as unknown as Logger },
  );
  for (const [path, text, expected] of [
    [key, otherType, /keeping the previous.*needs an ec key/],
    [key, old.key, /^reloaded/],
    [ca, next.cert.slice(0, 99), /keeping the previous.*ends in the middle/],
  ] as const) {
    // A single write could precede the watcher's first look at the file.
    const writer = setInterval(() => writeFileSync(path, text), 20);
    t.after(() => clearInterval(writer));
    await new Promise<void>((resolve) => {
      onLog = (message) => (expected.test(message) ? resolve() : undefined);
    });
    clearInterval(writer);
  }
});

test("a client keeps its certificates if a function returns half of a renewal", (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  let [ca, key] = [old.cert, old.key];
  const encryption = encryptionOf({ ca: () => ca, cert: old.cert, key: () => key });
  const { context } = encryption;
  key = otherType;
  assert.equal(encryption.context, context);
  [ca, key] = [next.cert.slice(0, 99), old.key];
  assert.equal(encryption.context, context);
  ca = next.cert;
  assert.notEqual(encryption.context, context);
});

test("an empty key file and CR line endings are named, while a CA file may have them", (t) => {
  const { ca, key, current } = files(t);
  writeFileSync(key, "\n");
  assert.throws(current, /key is empty/);
  writeFileSync(key, old.key.replaceAll("\n", "\r"));
  assert.throws(current, /key has CR line endings/);
  writeFileSync(key, old.key);
  writeFileSync(ca, old.cert.replaceAll("\n", "\r"));
  assert.equal(current()[2], old.key);
});
