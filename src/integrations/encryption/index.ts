/** A codec that encrypts payloads, with key rotation. */
export { type EncryptedOptions, encrypted } from "./encrypted.ts";
export { type KeyUsage, keyUsage } from "./key-usage.ts";
export type { EncryptionKey } from "./keys.ts";
export {
  type EncryptionReport,
  type EncryptionStep,
  encryptionReport,
  type SecretUsage,
  type TypeUsage,
} from "./report.ts";
