/** Generates and renews the certificates of `--auto-tls` and `--peer-auto-tls`, and stores them where etcd does. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Logger } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nodeDisk } from "../../../shared/node/disk.ts";

const CHECK_EVERY_MS = 3_600_000;
const RENEW_BEFORE_MS = 24 * 3_600_000;

export interface SelfSignedOptions {
  readonly directory: string;
  readonly hosts: readonly string[];
  readonly years: number;
  readonly logger: Logger;
}

/** Creates the certificate unless a usable one exists. Renews it before it expires, until the result is disposed. */
export async function keepSelfSigned({
  directory,
  hosts,
  years,
  logger,
}: SelfSignedOptions): Promise<{ certFile: string; keyFile: string } & Disposable> {
  const certFile = join(directory, "cert.pem");
  const keyFile = join(directory, "key.pem");
  const renew = async (): Promise<void> => {
    if (await isUsable(certFile, keyFile)) return;
    try {
      const days = 365 * years;
      const { issueCertificate } = await import("../../../shared/node/certificates.ts");
      const { cert, key } = issueCertificate({ commonName: "quorate", hosts, days });
      await nodeDisk.makeDirectory(directory);
      // A crash between these writes leaves a mismatched pair, which the next start replaces.
      await writeFile(keyFile, key, { mode: 0o600, flush: true });
      await writeFile(certFile, cert, { flush: true });
      logger.info({ days }, `generated the self-signed certificate ${certFile}`);
    } catch (cause) {
      const message = `cannot generate ${certFile}: ${(cause as Error).message}; check that the data directory is writable`;
      throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message, { cause });
    }
  };
  await renew();
  const check = (): void => void renew().catch((error: Error) => logger.error({}, error.message));
  const timer = setInterval(check, CHECK_EVERY_MS).unref();
  return { certFile, keyFile, [Symbol.dispose]: () => clearInterval(timer) };
}

async function isUsable(certFile: string, keyFile: string): Promise<boolean> {
  try {
    const certificate = new X509Certificate(await readFile(certFile));
    const isPair = certificate.checkPrivateKey(createPrivateKey(await readFile(keyFile)));
    return isPair && Date.parse(certificate.validTo) > Date.now() + RENEW_BEFORE_MS;
  } catch {
    return false;
  }
}
