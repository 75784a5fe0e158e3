/** Says which changes to the encryption are safe. Whatever the store leaves in doubt makes a step unsafe. */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import type { ClientKeys } from "../../work/encryption/secrets/format.ts";
import { idOf } from "../../work/encryption/secrets/headers.ts";
import { messagesOf } from "./entity-values.ts";
import { Inventory, type TypeInventory } from "./inventory.ts";
import { type KeyUsage, storedItems } from "./key-usage.ts";
import { REMEDIES, turnedOffRemedy } from "./remedies.ts";

/** The stored values that need one secret. */
export interface SecretUsage extends KeyUsage {
  /** `<key ID>:<key check>`, which tells the secrets of one ID apart. Only the ID if the check cannot be read. */
  readonly fingerprint: string;
}

/** The stored values of one task type, queue, topic or entity type, including copies and the inputs of schedules. */
export interface TypeUsage {
  /** Such as `task/charge`, `queue/mail` or `entity/wallet`. */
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
  /** What to wait for or to do. Empty if it is safe. */
  readonly remedies: readonly string[];
}

/** The result of `encryptionReport()`. */
export interface EncryptionReport {
  /** The secrets that values need or clients have listed. */
  readonly keys: readonly SecretUsage[];
  readonly types: readonly TypeUsage[];
  /** One for each secret, and two for each type that shows any use of encryption. */
  readonly steps: readonly EncryptionStep[];
  /** One for each key ID that has several secrets. */
  readonly warnings: readonly string[];
}

type Obstacle = readonly [reason: string, ...remedies: string[]];

const MAX_NAMES = 5;

/**
 * Counts plain and encrypted values, and says whether `allowPlaintext`, a key or the codec can be removed. It needs no key,
 * and reads the whole store in pages. It does not see backups, brokers, earlier revisions, open transactions, or a client
 * that has not used a task type, queue or topic in its current session.
 *
 * Values include finished tasks, dead letters, a topic's retained messages, schedules, PostgreSQL's inbox, and the
 * results that parents keep of a type's tasks. Plain errors and log lines are not counted, because every client can
 * read them.
 *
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
          stepOf("require-encryption", location, withMessages(againstRequiring, location, type, inventory)),
          stepOf("remove-codec", location, withMessages(againstRemovingCodec, location, type, inventory)),
        ]),
    ],
    warnings: [...sharedIds(fingerprints)],
  };
}

function* sharedIds(fingerprints: readonly string[]): Generator<string> {
  for (const id of new Set(fingerprints.map(idOf))) {
    const secrets = fingerprints.filter((each) => each !== id && idOf(each) === id);
    if (secrets.length < 2) continue;
    yield `the key ${JSON.stringify(id)} has ${secrets.length} different secrets (${secrets.join(", ")}): ` +
      "if one is mistyped, correct it. " +
      "If it was ever the first key, also keep it last under the same ID until its removal is safe";
  }
}

function stepOf(action: EncryptionStep["action"], target: string, against: Iterable<Obstacle>): EncryptionStep {
  const obstacles = [...against];
  const reasons = obstacles.map(([reason]) => reason);
  const remedies = [...new Set(obstacles.flatMap((each) => each.slice(1)))];
  return { action, target, safe: reasons.length === 0, reasons, remedies };
}

function* againstRemovingKey(fingerprint: string, { secrets, types }: Inventory): Generator<Obstacle> {
  for (const name of new Set([fingerprint, idOf(fingerprint)])) {
    const { values, foundIn } = secrets.of(name);
    yield* naming(
      `values that ${name === fingerprint ? "need" : "may need"} it (${values})`,
      foundIn,
      ...foundIn.map((location) => remedyAt(location, types)),
    );
  }
  const writes = ({ stage, fingerprints }: ClientKeys): boolean =>
    stage !== "decryptOnly" && fingerprints[0] === fingerprint;
  yield* naming(
    "clients that encrypt with it",
    [...types.values()].flatMap((type) => clientsOf(type, writes)),
    REMEDIES.firstKey,
  );
  for (const [location, type] of types) {
    if (type.usesEncryption || type.listed.has(fingerprint))
      yield* unknownClients(location, type, `clients of ${location}`);
  }
}

/** An entity type's codec is also that of its incoming messages, which are tasks. */
function* withMessages(
  against: typeof againstRequiring,
  location: string,
  type: TypeInventory,
  inventory: Inventory,
): Generator<Obstacle> {
  yield* against(location, type, inventory);
  const tasks = messagesOf(location) ?? "";
  const messages = inventory.types.get(tasks);
  if (messages === undefined) return;
  for (const [reason, ...remedies] of against(tasks, messages, inventory)) yield [`${tasks}: ${reason}`, ...remedies];
}

function remedyAt(location: string, types: Inventory["types"]): string {
  if (location.startsWith("entity/") && types.has(location)) return REMEDIES.entities;
  if (location.startsWith("schedule/")) return REMEDIES.schedules;
  return /^(?:task|queue|topic)\//.test(location) ? REMEDIES.values : REMEDIES.otherKeys;
}

function* againstRequiring(location: string, type: TypeInventory, inventory: Inventory): Generator<Obstacle> {
  if (type.plain > 0) yield [`plain values: ${type.plain}`, remedyAt(location, inventory.types)];
  yield* schedulesOf(type, true);
  yield* naming(
    "clients with decryptOnly",
    clientsOf(type, ({ stage }) => stage === "decryptOnly"),
    REMEDIES.encrypt,
  );
  yield* doubts(location, type, inventory);
}

function* againstRemovingCodec(location: string, type: TypeInventory, inventory: Inventory): Generator<Obstacle> {
  if (type.encrypted > 0) yield [`encrypted values: ${type.encrypted}`, remedyAt(location, inventory.types)];
  yield* schedulesOf(type, false);
  if (type.isMarked) yield ["the store refuses plain text until a client has decryptOnly", REMEDIES.decrypt];
  yield* naming(
    "clients without decryptOnly",
    clientsOf(type, ({ stage }) => stage !== "decryptOnly"),
    REMEDIES.decrypt,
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
    REMEDIES.otherTypes,
  );
  yield* doubts(location, type, inventory);
}

function* doubts(location: string, type: TypeInventory, { hasOutboxes }: Inventory): Generator<Obstacle> {
  yield* unknownClients(location, type, "clients");
  if (type.unreadable > 0)
    yield [`values that are incomplete, damaged or from a later release: ${type.unreadable}`, REMEDIES.unreadable];
  if (hasOutboxes) yield ["a transaction has not yet enqueued its tasks or messages: try again", REMEDIES.transaction];
}

function unknownClients(
  location: string,
  { sessions, clients, usesEncryption }: TypeInventory,
  subject: string,
): Obstacle[] {
  const known = new Set(clients.map(({ lease }) => lease));
  const names = [...sessions].filter(([lease]) => !known.has(lease)).map(([, name]) => name);
  const remedies = [...(usesEncryption ? [] : [turnedOffRemedy(location)]), REMEDIES.unknownClients];
  return naming(`${subject} whose keys are unknown (no codec, or they could not list their keys)`, names, ...remedies);
}

function clientsOf({ clients }: TypeInventory, matches: (keys: ClientKeys) => boolean): string[] {
  return clients.filter(matches).map(({ client }) => client);
}

function schedulesOf({ schedules }: TypeInventory, isPlain: boolean): Obstacle[] {
  return naming(
    "schedules to put again",
    schedules.filter((each) => each.isPlain === isPlain).map(({ name }) => name),
    REMEDIES.schedules,
  );
}

/** Returns one obstacle, or none if there are no names. */
function naming(subject: string, all: readonly string[], ...remedies: string[]): Obstacle[] {
  const names = [...new Set(all)];
  const more = names.length > MAX_NAMES ? " and others" : "";
  return names.length === 0 ? [] : [[`${subject}: ${names.slice(0, MAX_NAMES).join(", ")}${more}`, ...remedies]];
}
