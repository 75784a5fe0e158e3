import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { s3 } from "../../../src/backends/files/index.ts";
import { start } from "../../../src/index.ts";
import { issueCertificate } from "../../../src/shared/node/certificates.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { BUCKET, MINIO } from "../s3/server.ts";
import { fileWith, NEW, OLD, until } from "./rotation.ts";

test("rotation of the access key and the CA on S3", { skip: missing(MINIO), timeout: 300_000 }, async (t) => {
  const passwordFile = fileWith(OLD);
  const env = {
    MINIO_UPDATE: "off",
    MINIO_BROWSER: "off",
    MINIO_CALLHOME_ENABLE: "off",
    MINIO_ROOT_USER: "app",
    MINIO_ROOT_PASSWORD_FILE: passwordFile,
  };
  const server = new ServerProcess({ name: "MinIO", env });
  t.after(() => server.remove());
  for (const folder of ["certs", `data/${BUCKET}`]) mkdirSync(join(server.folder, folder), { recursive: true });
  const address = `127.0.0.1:${await freePort()}`;
  /** Starts MinIO with a certificate from a new CA, and returns that CA. */
  const serve = (): string => {
    const issuer = issueCertificate({ commonName: randomUUID(), days: 2, isCa: true });
    const { cert, key } = issueCertificate({ commonName: "s3", hosts: ["127.0.0.1"], days: 2, issuer });
    writeFileSync(join(server.folder, "certs/public.crt"), cert);
    writeFileSync(join(server.folder, "certs/private.key"), key);
    server.start(join(MINIO.directory, "bin", "minio"), [
      "server",
      "--quiet",
      "--certs-dir",
      "certs",
      "--address",
      address,
      "data",
    ]);
    return issuer.cert;
  };
  let [ca, secretAccessKey] = [serve(), OLD];
  const storage = s3({
    bucket: BUCKET,
    endpoint: `https://${address}`,
    region: "us-east-1",
    forcePathStyle: true,
    tls: { ca: () => ca },
    credentials: async () => ({ accessKeyId: "app", secretAccessKey, expiration: new Date(Date.now() + 60_000) }),
  });
  await using q = await start({ dataDir: join(server.folder, "store") });
  const files = q.files("reports", { storage });
  await until(() => files.put("before", "1"));

  await server.kill();
  writeFileSync(passwordFile, NEW);
  ca = serve();
  await until(() => assert.rejects(files.put("between", "2"), { code: "AUTH_FAILED", message: /^(?!.*s3cret)/ }));
  secretAccessKey = NEW;
  await until(() => files.put("after", "3"));
  assert.equal(await (await files.get("before"))?.text(), "1");
});
