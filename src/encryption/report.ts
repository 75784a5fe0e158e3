/** Says which changes to the encryption are safe. Whatever the store leaves in doubt makes a step unsafe. */

import type { CallOptions, Store } from "../client/connection/store.ts";
import type { ClientKeys } from "../client/work/secrets/format.ts";
import { idOf } from "../client/work/secrets/headers.ts";
import { Inventory, type TypeInventory } from "./inventory.ts";
import { type KeyUsage, storedItems } from "./key-usage.ts";

/** The stored values that need one secret. */
export interface SecretUsage extends KeyUsage {
  /** `<key ID>:<key check>`, which tells the secrets of one ID apart. Only the ID if the check cannot be read. */
  readonly fingerprint: string;
}

/** The stored values of one task type, queue or topic, including copies and the inputs of schedules. */
export interface TypeUsage {
  /** Such as `task/charge` or `queue/mail`. */
  readonly location: string;
  /** The values that need `allowPlaintext`. Errors and log lines do not. */
  readonly plain: number;
  readonly encrypted: number;
}

/** A change to the options of `encrypted()`. */
export interface EncryptionStep {
  /** `require-encryption` is the removal of `allowPlaintext`. */
  readonly action: "require-encryption" | "remove-key" | "remove-codec";
  /** A fingerprint for `remove-key`, and otherwise a location. */
  readonly target: string;
  readonly safe: boolean;
  /** Why it is not safe. */
  readonly reasons: readonly string[];
}

/** The result of `encryptionReport()`. */
export interface EncryptionReport {
  /** The secrets that values need or clients have listed. */
  readonly keys: readonly SecretUsage[];
  readonly types: readonly TypeUsage[];
  /** One for each secret, and two for each type that shows any use of encryption. */
  readonly steps: readonly EncryptionStep[];
}

const MAX_NAMES = 5;

/**
 * Counts plain and encrypted values, and says whether `allowPlaintext`, a key or the codec can be removed. It needs no key,
 * and reads the whole store in pages. It does not see backups, brokers, earlier revisions, open transactions, or a client
 * that has not used a task type, queue or topic in its current session.
 * @param client from `start` or `connect`, with permission to read all keys
 * @throws QuorateError `PERMISSION_DENIED`; `COMPACTED` if the store discards the revision during the scan: call it again
 */
export async function encryptionReport(
  client: { readonly store: Store },
  options?: CallOptions,
): Promise<EncryptionReport> {
  const inventory = await Inventory.of(storedItems("encryptionReport", client, options));
  const { secrets } = inventory;
  const types = [...inventory.types].sort(([a], [b]) => (a < b ? -1 : 1));
  const fingerprints = [...new Set([...secrets.names, ...types.flatMap(([, { listed }]) => [...listed])])].sort();
  return {
    keys: fingerprints.map((fingerprint) => ({ id: idOf(fingerprint), fingerprint, ...secrets.of(fingerprint) })),
    types: types.map(([location, { plain, encrypted }]) => ({ location, plain, encrypted })),
    steps: [
      ...fingerprints.map((each) => stepOf("remove-key", each, againstRemovingKey(each, inventory))),
      ...types
        .filter(([, type]) => type.usesEncryption || type.listed.size > 0)
        .flatMap(([location, type]) => [
          stepOf("require-encryption", location, againstRequiring(type, inventory)),
          stepOf("remove-codec", location, againstRemovingCodec(location, type, inventory)),
        ]),
    ],
  };
}

function stepOf(action: EncryptionStep["action"], target: string, against: Iterable<string>): EncryptionStep {
  const reasons = [...against];
  return { action, target, safe: reasons.length === 0, reasons };
}

function* againstRemovingKey(fingerprint: string, { secrets, types }: Inventory): Generator<string> {
  for (const name of new Set([fingerprint, idOf(fingerprint)])) {
    const { values, foundIn } = secrets.of(name);
    yield* naming(`values that ${name === fingerprint ? "need" : "may need"} it (${values})`, foundIn);
  }
  const writes = ({ stage, fingerprints }: ClientKeys): boolean =>
    stage !== "decryptOnly" && fingerprints[0] === fingerprint;
  yield* naming(
    "clients that encrypt with it",
    [...types.values()].flatMap((type) => clientsOf(type, writes)),
  );
  for (const [location, type] of types) {
    if (type.usesEncryption || type.listed.has(fingerprint)) yield* unknownClients(type, `clients of ${location}`);
  }
}

function* againstRequiring(type: TypeInventory, inventory: Inventory): Generator<string> {
  if (type.plain > 0) yield `plain values: ${type.plain}`;
  yield* schedulesOf(type, true);
  yield* naming(
    "clients with decryptOnly",
    clientsOf(type, ({ stage }) => stage === "decryptOnly"),
  );
  yield* doubts(type, inventory);
}

function* againstRemovingCodec(location: string, type: TypeInventory, inventory: Inventory): Generator<string> {
  if (type.encrypted > 0) yield `encrypted values: ${type.encrypted}`;
  yield* schedulesOf(type, false);
  if (type.isMarked) yield "the store refuses plain text until a client has decryptOnly";
  yield* naming(
    "clients without decryptOnly",
    clientsOf(type, ({ stage }) => stage !== "decryptOnly"),
  );
  // A client reads the outcomes of dependencies with the keys of all its task types.
  const others = [...inventory.types].filter(([name, other]) => {
    if (other === type || !location.startsWith("task/") || !name.startsWith("task/")) return false;
    return [...other.needed].some(
      (each) => type.listed.has(each) && (type.dependencies.has(name) || !other.listed.has(each)),
    );
  });
  yield* naming(
    "types with values that may be read with its keys",
    others.map(([name]) => name),
  );
  yield* doubts(type, inventory);
}

function* doubts(type: TypeInventory, { hasOutboxes }: Inventory): Generator<string> {
  yield* unknownClients(type, "clients");
  if (type.unreadable > 0) yield `values that are incomplete, damaged or from a later release: ${type.unreadable}`;
  if (hasOutboxes) yield "a transaction has not yet enqueued its tasks or messages: try again";
}

function unknownClients({ sessions, clients }: TypeInventory, subject: string): string[] {
  const known = new Set(clients.map(({ lease }) => lease));
  const names = [...sessions].filter(([lease]) => !known.has(lease)).map(([, name]) => name);
  return naming(`${subject} whose keys are unknown (no codec, or a release before 0.5)`, names);
}

function clientsOf({ clients }: TypeInventory, matches: (keys: ClientKeys) => boolean): string[] {
  return clients.filter(matches).map(({ client }) => client);
}

function schedulesOf({ schedules }: TypeInventory, isPlain: boolean): string[] {
  return naming(
    "schedules to put again",
    schedules.filter((each) => each.isPlain === isPlain).map(({ name }) => name),
  );
}

/** Returns one reason, or none if there are no names. */
function naming(subject: string, all: readonly string[]): string[] {
  const names = [...new Set(all)];
  const more = names.length > MAX_NAMES ? " and others" : "";
  return names.length === 0 ? [] : [`${subject}: ${names.slice(0, MAX_NAMES).join(", ")}${more}`];
}
