/**
 * Warns if the clients of a task type, queue or topic have different secrets for one key ID. Nothing shows which secret
 * is the mistake, so no call is rejected.
 *
 * The first client with a new secret for a known ID always warns. Later ones warn while a stored value has the other
 * secret, or a running client has it and it came first. Once nothing has it, they delete its entry. A client that lists both
 * can read everything, and does not warn.
 */

import { processIdentity, processLabel } from "../../../client/connection/process-identity.ts";
import type { CallOptions, Store } from "../../../client/connection/store.ts";
import { reasonOf } from "../../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { Encryption } from "../../../client/kv/encryption.ts";
import { comparison, deleteOp, prefixEnd, prefixRange, putOp } from "../../../client/kv/requests.ts";
import type { Session, SessionSource } from "../../../client/session/session.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { describeMarked, type Marked } from "../../storage/format-version.ts";
import { stageOf } from "../rollout.ts";
import { CLIENT_KEYS, type ClientKeys, decodeClientKeys, hashOf, SECRET_ENTRY } from "./format.ts";
import { idOf, PAGE_KEYS, scanHeaders } from "./headers.ts";

/** A longer check continues in the background. */
const MAX_WAIT_MS = 2_000;
const CALL: CallOptions = { timeoutMs: 10_000 };
const SEARCH_TIMEOUT_MS = 600_000;
const RETRY_MS = 30_000;
const PUTS_PER_WRITE = 32;

/** The part of `StoredSettings` that holds the entries. */
interface Entries {
  readonly entries: ReadonlyMap<string, KeyValue>;
  keyOf(name: string): ByteString;
  read(call: CallOptions): Promise<void>;
}

/** The check of one list of keys in one session. */
interface Check {
  readonly encryption: Encryption;
  readonly fingerprints: readonly string[];
  readonly sessions: SessionSource;
  session?: Session;
  waiting?: Promise<void> | undefined;
}

export class SecretCheck {
  readonly #store: Store;
  readonly #layout: Marked;
  readonly #settings: Entries;
  readonly #checks = new WeakMap<SessionSource, Map<string, Check>>();

  constructor(store: Store, layout: Marked, settings: Entries) {
    this.#store = store;
    this.#layout = layout;
    this.#settings = settings;
  }

  /** Checks and registers the keys once for each session. Returns a promise only until then. Never rejects. */
  beforeUse(encryption: Encryption | undefined, sessions: SessionSource): Promise<void> | undefined {
    if (encryption === undefined) return undefined;
    const checks = this.#checks.get(sessions) ?? new Map<string, Check>();
    const hash = hashOf(encryption);
    const last = checks.get(hash);
    if (last !== undefined && last.session?.check() !== false) return last.waiting;
    const check: Check = { encryption, fingerprints: encryption.fingerprints, sessions };
    this.#checks.set(sessions, checks.set(hash, check));
    const { promise, resolve } = Promise.withResolvers<void>();
    const release = (): void => {
      timer.cancel();
      check.waiting = undefined;
      resolve();
    };
    const timer = this.#store.clock.after(MAX_WAIT_MS, release);
    check.waiting = promise;
    void outsideTrace(() => this.#run(check)).then(release);
    return promise;
  }

  /** Returns a source whose sessions are used only after the check. */
  guard(sessions: SessionSource, encryptionOf: () => Encryption | undefined): SessionSource {
    const { store, replaces } = sessions;
    const after = async (checking: Promise<void>, call: CallOptions | undefined): Promise<Session> => {
      using ctx = new OperationContext(store.clock, call);
      // During an outage, the session's error says more.
      const session = await sessions.current(call);
      await ctx.race(checking);
      return session;
    };
    const current = (call?: CallOptions): Promise<Session> => {
      const checking = this.beforeUse(encryptionOf(), sessions);
      return checking === undefined ? sessions.current(call) : after(checking, call);
    };
    return { store, replaces, current };
  }

  /** Whether the first key may be mistyped: it is unchecked, or its ID has another secret, which the codec lacks. */
  isInDoubt(encryption: Encryption): boolean {
    return this.#entryOf(encryption.fingerprints[0] ?? "") === undefined || this.hasRival(encryption);
  }

  /** Whether the first key's ID has another secret, which the codec lacks. */
  hasRival({ fingerprints }: Encryption): boolean {
    const [first = ""] = fingerprints;
    return this.#conflicts(fingerprints).some(([other]) => idOf(other) === idOf(first));
  }

  async #run(check: Check): Promise<void> {
    const { clock } = this.#store;
    using ctx = new OperationContext(clock, { timeoutMs: SEARCH_TIMEOUT_MS });
    try {
      await this.#settings.read(CALL);
      const added = firstOfEachId(check.fingerprints).filter((each) => this.#entryOf(each) === undefined);
      try {
        await this.#register(check, added, ctx);
      } finally {
        // A client that may not write can still compare.
        await this.#compare(check, added, ctx);
      }
    } catch (error) {
      if (hasCode(error, "CLOSED", "SESSION_CLOSED", "PERMISSION_DENIED")) return;
      const message = `${describeMarked(this.#layout)}: the check of the secrets will be repeated: ${reasonOf(error)}`;
      logOf(clock).write("warn", {}, message);
      clock.after(RETRY_MS, () => void this.#run(check));
    }
  }

  async #register(check: Check, added: readonly string[], ctx: OperationContext): Promise<void> {
    const { encryption, fingerprints, sessions } = check;
    const found = added.length === 0 ? [] : await this.#sample(fingerprints, ctx);
    check.session = await sessions.current(CALL);
    const { id } = check.session;
    const client = processLabel(processIdentity(this.#store)) || `session ${id.toString(16)}`;
    const value = JSON.stringify({ client, stage: stageOf(encryption), fingerprints } satisfies ClientKeys);
    const key = `${this.#layout.prefix}${CLIENT_KEYS}${id.toString(16)}/${hashOf(encryption)}`;
    const puts: RequestOp[] = [
      putOp(key, byteStringOfText(value), id),
      ...[...found, ...added].map((each) => putOp(this.#settings.keyOf(SECRET_ENTRY + each), "")),
    ];
    while (puts.length > 0)
      await this.#store.txn({ compare: [], success: puts.splice(0, PUTS_PER_WRITE), failure: [] }, CALL);
    // Of two clients that start together, at least one then sees the other.
    if (added.length > 0) await this.#settings.read(CALL);
  }

  /** Returns the conflicting secrets of the first stored values, because release 0.4 writes no entries. */
  async #sample(own: readonly string[], ctx: OperationContext): Promise<Set<string>> {
    const found = new Set<string>();
    let count = 0;
    for await (const { fingerprints } of scanHeaders(this.#store, prefixRange(this.#layout.prefix), ctx)) {
      for (const each of fingerprints) if (conflictsWith(own, each)) found.add(each);
      if (++count === PAGE_KEYS) break;
    }
    return found;
  }

  async #compare({ fingerprints }: Check, added: readonly string[], ctx: OperationContext): Promise<void> {
    for (const [other, entry] of this.#conflicts(fingerprints)) {
      const own = fingerprints.find((each) => idOf(each) === idOf(other)) ?? "";
      const client = await this.#clientWith(other, ctx);
      // Otherwise the other client has warned. It may have been killed since, and its session outlasts it.
      const cameLater = entry.createRevision <= (this.#entryOf(own)?.createRevision ?? Number.POSITIVE_INFINITY);
      if (client !== undefined && cameLater) this.#warn(own, other, `the client ${client}`);
      else if (added.includes(own)) this.#warn(own, other, "an earlier client");
      else {
        await this.#warnOrForget(own, other, entry, ctx).catch((error: unknown) => {
          // Another search of so large a type would probably be interrupted too.
          if (!hasCode(error, "COMPACTED")) throw error;
          this.#warn(own, other, "an earlier client");
        });
      }
    }
  }

  /** Warns if a stored value needs the other secret, and deletes its entry if nothing does. */
  async #warnOrForget(own: string, other: string, entry: KeyValue, ctx: OperationContext): Promise<void> {
    const key = await this.#valueWith(other, entry.value, ctx);
    if (key !== undefined) this.#warn(own, other, "a stored value");
    // A client may have started during the search.
    if (key === undefined ? await this.#clientWith(other, ctx) : key === entry.value) return;
    const compare = [comparison(entry.key, { modRevision: entry.modRevision })];
    const success = [key === undefined ? deleteOp(entry.key) : putOp(entry.key, key)];
    await this.#store.txn({ compare, success, failure: [] }, CALL);
    await this.#settings.read(CALL);
  }

  #entryOf(fingerprint: string): KeyValue | undefined {
    return this.#settings.entries.get(SECRET_ENTRY + fingerprint);
  }

  #conflicts(own: readonly string[]): (readonly [fingerprint: string, entry: KeyValue])[] {
    return [...this.#settings.entries]
      .filter(([name]) => name.startsWith(SECRET_ENTRY))
      .map(([name, entry]) => [name.slice(SECRET_ENTRY.length), entry] as const)
      .filter(([other]) => conflictsWith(own, other));
  }

  async #clientWith(fingerprint: string, ctx: OperationContext): Promise<string | undefined> {
    for await (const { value } of scanHeaders(this.#store, prefixRange(this.#layout.prefix + CLIENT_KEYS), ctx)) {
      const keys = decodeClientKeys(value);
      if (keys !== null && firstOfEachId(keys.fingerprints).includes(fingerprint)) return keys.client;
    }
    return undefined;
  }

  /** Returns the key of a value that needs the secret. It looks first where the last search found one. */
  async #valueWith(fingerprint: string, last: ByteString, ctx: OperationContext): Promise<ByteString | undefined> {
    const { prefix } = this.#layout;
    for (const from of last.startsWith(prefix) ? [last, prefix] : [prefix]) {
      const values = scanHeaders(this.#store, { key: from, rangeEnd: prefixEnd(prefix) }, ctx);
      for await (const { key, fingerprints } of values) if (fingerprints.includes(fingerprint)) return key;
    }
    return undefined;
  }

  #warn(own: string, other: string, holder: string): void {
    const subject = `${describeMarked(this.#layout)}: the key ${JSON.stringify(idOf(own))} has two different secrets`;
    const remedy =
      'correct the wrong one. If it was ever the first key, also keep it last in encrypted({ keys }), under the same ID, until "quorate key-usage --report" says that it can be removed';
    logOf(this.#store.clock).warnOnce(
      `${subject}, with the fingerprint ${own} in this client and ${other} in ${holder}: ${remedy}`,
      "QUORATE_ENCRYPTION_SECRET_DIFFERS",
      `${subject} ${own} ${other}`,
    );
  }
}

function conflictsWith(own: readonly string[], other: string): boolean {
  return other !== idOf(other) && !own.includes(other) && own.some((each) => idOf(each) === idOf(other));
}

/** Further secrets of an ID only recover values, so other clients need not have them. */
function firstOfEachId(fingerprints: readonly string[]): string[] {
  return fingerprints.filter((each, at) => fingerprints.findIndex((other) => idOf(other) === idOf(each)) === at);
}
