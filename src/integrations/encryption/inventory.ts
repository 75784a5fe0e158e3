/** Collects what one scan of the store shows of the encryption of each task type, queue, topic and entity type. */

import { decodeJson } from "../../client/kv/codec.ts";
import type { ByteString, KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { OUTBOXES } from "../../transactions/store/layout.ts";
import { decodeOutbox } from "../../transactions/store/staged-writes.ts";
import { CLIENT_KEYS, type ClientKeys, decodeClientKeys, SECRET_ENTRY } from "../../work/encryption/secrets/format.ts";
import { decodeRegistration } from "../../work/handlers/worker-registry.ts";
import { nameOf, PREFIX as SCHEDULES, tryDecodeSchedule } from "../../work/schedules/stored-schedule.ts";
import { ENCRYPTED_FORMAT } from "../../work/storage/format-version.ts";
import type { TaskReference } from "../../work/tasks/format/task/record.ts";
import { recipientTypeOf } from "../../work/tasks/format/task/sending-task.ts";
import { isOfEntityType, isPlainEntityValue } from "./entity-values.ts";
import { type StoredItem, UsageCounts } from "./key-usage.ts";
import { PlainValues, plainInput, type ValueCounts } from "./plain-values.ts";

const TYPE_PREFIX = /^(?:task|queue|topic|entity)\/.+?\/\//s;
const FORMAT = /^(?:g\/)?format(?:$|\/)/;
/** Registrations, claims and the markers of writers. Every release attaches them to the client's session. */
const OF_SESSION = /^(?:[cou]|worker|writer)\//;

export class TypeInventory implements ValueCounts {
  plain = 0;
  encrypted = 0;
  copied = 0;
  unreadable = 0;
  isMarked = false;
  /** The secrets that its clients have listed, and those that its values need. */
  readonly listed: Set<string> = new Set();
  readonly needed: Set<string> = new Set();
  readonly clients: (ClientKeys & { readonly lease: LeaseId })[] = [];
  /** The sessions that use the type, with a description of each. */
  readonly sessions: Map<LeaseId, string> = new Map();
  readonly schedules: { readonly name: string; readonly isPlain: boolean }[] = [];
  /** The types whose outcomes its unfinished tasks read. */
  readonly dependencies: Set<string> = new Set();

  get usesEncryption(): boolean {
    return this.isMarked || this.clients.length > 0 || this.encrypted > this.copied;
  }
}

export class Inventory {
  readonly types: Map<string, TypeInventory> = new Map();
  readonly secrets: UsageCounts = new UsageCounts();
  /** Whether a prepared or committed transaction has tasks or messages that are not enqueued yet. */
  hasOutboxes = false;
  #values: PlainValues | undefined;

  static async of(items: AsyncIterable<StoredItem>): Promise<Inventory> {
    const inventory = new Inventory();
    for await (const item of items) inventory.#add(item);
    inventory.#values?.end();
    return inventory;
  }

  /** A message from `tx.send` counts for the type whose codec reads it. */
  readonly #typeAt = (location: string): TypeInventory => {
    location = recipientTypeOf(location) ?? location;
    const type = this.types.get(location) ?? new TypeInventory();
    this.types.set(location, type);
    return type;
  };

  #add(item: StoredItem): void {
    let { location } = item;
    let type: TypeInventory | undefined;
    if ("row" in item || isOfType(item.kv)) {
      type = this.#typeAt(location);
      try {
        if ("row" in item) this.#addRow(location, item.row);
        else this.#addKey(location, item.kv);
      } catch {
        type.unreadable += 1;
      }
    } else if (item.kv.key.startsWith(SCHEDULES)) {
      location = `schedule/${nameOf(item.kv.key)}`;
      type = this.#addSchedule(item.kv);
    } else if (item.kv.key.includes(OUTBOXES)) this.hasOutboxes = true;
    for (const fingerprint of item.fingerprints) {
      this.secrets.add(fingerprint, location);
      type?.needed.add(fingerprint);
    }
    if (type !== undefined) type.encrypted += item.fingerprints.length;
  }

  #addSchedule(kv: KeyValue): TypeInventory | undefined {
    const schedule = tryDecodeSchedule(kv);
    if (schedule === null) return undefined;
    const [type, plain] = [this.#typeAt(`task/${schedule.task}`), plainInput(schedule.input)];
    type.plain += plain;
    type.schedules.push({ name: nameOf(kv.key), isPlain: plain > 0 });
    return type;
  }

  /** A row holds the writes of a client's transaction, or an input from SQL, which counts as plain whatever it looks like. */
  #addRow(location: string, row: ByteString): void {
    if (!row.startsWith('{"after":[],"writes":')) {
      this.#typeAt(location).plain += 1;
      return;
    }
    const values = new PlainValues(location, this.#typeAt);
    for (const { puts, append } of decodeOutbox({ key: location, value: row }).writes) {
      for (const { key, value } of puts) values.add(key.replace(TYPE_PREFIX, ""), value);
      if (append !== null) values.add(append.prefix.replace(TYPE_PREFIX, ""), append.value);
    }
    values.end();
  }

  #addKey(location: string, kv: KeyValue): void {
    const { value, lease } = kv;
    const [type, path] = [this.#typeAt(location), kv.key.replace(TYPE_PREFIX, "")];
    if (location.startsWith("entity/")) type.plain += Number(isPlainEntityValue(value));
    else {
      if (this.#values?.location !== location) {
        this.#values?.end();
        this.#values = new PlainValues(location, this.#typeAt);
      }
      this.#values.add(path, value);
    }
    if (OF_SESSION.test(location.startsWith("topic/") ? path.replace(/^g\/[^/]+\//, "") : path)) {
      const { host, pid } = decodeRegistration(path.startsWith("worker/") ? kv : undefined);
      if (lease !== 0n) type.sessions.set(lease, host ? `${host}:${pid}` : `session ${lease.toString(16)}`);
    } else if (FORMAT.test(path)) {
      const entry = path.replace(FORMAT, "");
      if (entry.startsWith(SECRET_ENTRY)) type.listed.add(entry.slice(SECRET_ENTRY.length));
      if (entry === "" && value === ENCRYPTED_FORMAT) type.isMarked = true;
      else if (entry === "" && value !== "1") type.unreadable += 1;
    } else if (path.startsWith(CLIENT_KEYS)) {
      const keys = decodeClientKeys(value);
      if (keys === null) type.sessions.set(lease, `session ${lease.toString(16)}`);
      else type.clients.push({ ...keys, lease });
      for (const fingerprint of keys?.fingerprints ?? []) type.listed.add(fingerprint);
    } else if (location.startsWith("task/") && /^(?:e|g\/j)\//.test(path)) {
      const stored = decodeJson(path, value) as TaskReference[] | { readonly after: TaskReference[] };
      for (const each of Array.isArray(stored) ? stored : stored.after) type.dependencies.add(`task/${each.type}`);
    }
  }
}

function isOfType(kv: KeyValue): boolean {
  return kv.key.startsWith("entity/") ? isOfEntityType(kv) : TYPE_PREFIX.test(kv.key);
}
