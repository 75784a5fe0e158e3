import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { inspect } from "node:util";
import type { Clock } from "../../environment.ts";
import { issueCertificate } from "../../shared/node/certificates.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { encryptionOf } from "./grpc/tls.ts";
import { currentSecret } from "./secret.ts";

const FAULTY = [() => JSON.parse("s3cret"), () => Promise.reject(new Error("s3cret")), () => ({ value: "s3cret" })];
const hides = (code: string) => (error: unknown) =>
  (error as { code: string }).code === code && !inspect(error).includes("s3cret");

test("a faulty function fails without showing its secret", async () => {
  for (const faulty of FAULTY) {
    await assert.rejects(currentSecret(faulty as never, "password", nodeClock), hides("AUTH_FAILED"));
    assert.throws(() => encryptionOf({ ca: faulty as never }), hides("INVALID_ARGUMENT"));
  }
});

test("a function that never returns times out", async () => {
  const clock = { after: (_ms: number, run: () => void) => nodeClock.after(0, run, true) } as Clock;
  await assert.rejects(
    currentSecret(() => new Promise(() => {}), "token", clock),
    /token function did not return/,
  );
});

test("certificates stay in use until a complete new set is available", async () => {
  const first = issueCertificate({ commonName: "a", days: 1, isCa: true });
  const second = issueCertificate({ commonName: "b", days: 1, isCa: true });
  let [ca, cert, key] = [first.cert, first.cert, first.key];
  const encryption = encryptionOf({ ca: () => ca, cert: () => Buffer.from(cert), key: () => key });
  const { context } = encryption;
  const warned = once(process, "warning");
  cert = second.cert;
  assert.equal(encryption.context, context);
  assert.equal((await warned)[0].code, "QUORATE_TLS_RELOAD");
  [ca, key] = ["", second.key];
  assert.equal(encryption.context, context);
  ca = second.cert;
  assert.notEqual(encryption.context, context);
});
