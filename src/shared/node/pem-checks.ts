/** Finds the faults of PEM text that OpenSSL accepts, or rejects without naming them. */
import { createPrivateKey, X509Certificate } from "node:crypto";

/** Returns what to append to OpenSSL's error about a certificate or key. */
export function lineEndingHint(name: string, pem: string | undefined): string {
  return /-----\r[^\r\n]/.test(pem ?? "") ? ` (${name} has CR line endings: convert them to LF or CRLF)` : "";
}

/** @throws Error if the last block has no end, as in a file that is still being written */
export function checkComplete(name: string, pem: string): void {
  if (pem.lastIndexOf("-----BEGIN ") > pem.lastIndexOf("-----END "))
    throw new Error(`${name} ends in the middle of a PEM block: write the whole file`);
}

/**
 * OpenSSL compares a key only with a certificate of the same type, and otherwise presents no certificate.
 * @throws Error if the types differ
 */
export function checkKeyType(cert: string | undefined, key: string | undefined): void {
  if (!cert || !key) return;
  const needed = new X509Certificate(cert).publicKey.asymmetricKeyType;
  const given = createPrivateKey(key).asymmetricKeyType;
  if (needed !== given) throw new Error(`the certificate needs an ${needed} key, not ${given}: replace both`);
}
