/**
 * Remembers the overwritten keys whose values a link has found intact, as all are after `quorate restore --merge`.
 * A fingerprint covers one write of one key, so a key that is overwritten again is read again.
 */
import { createHash } from "node:crypto";
import type { Entry } from "../../../client/kv/entry.ts";
import type { HintStore } from "./hint-store.ts";
import type { LinkEnd } from "./link-end.ts";

const FORMAT = "1 ";
const FINGERPRINT_BYTES = 6;
/** Covers both stores of the largest replica, and fits a request. Each comparison reads the others. */
const MAX_FINGERPRINTS = 200_000;

export function fingerprintOf(end: LinkEnd, { keyBytes, createRevision, revision, version }: Entry<unknown>): number {
  const hash = createHash("sha256").update(`${end.name} ${createRevision} ${revision} ${version} `);
  return hash.update(keyBytes).digest().readUIntBE(0, FINGERPRINT_BYTES);
}

export class Verified {
  readonly #store: HintStore;
  /** With each, whether a listing has shown it since the last `prune()`. */
  readonly #fingerprints = new Map<number, boolean>();
  #unsaved = 0;
  #isLoaded = false;

  constructor(store: HintStore) {
    this.#store = store;
  }

  /** Call it before the first `confirm()`. */
  async load(): Promise<void> {
    if (this.#isLoaded) return;
    const stored = await this.#store.load();
    if (this.#isLoaded) return;
    this.#isLoaded = true;
    const bytes = Buffer.from(stored.startsWith(FORMAT) ? stored : "", "latin1");
    for (let at = FORMAT.length; at + FINGERPRINT_BYTES <= bytes.length; at += FINGERPRINT_BYTES)
      this.#fingerprints.set(bytes.readUIntBE(at, FINGERPRINT_BYTES), false);
  }

  /** Returns whether it is known, and then keeps it at the next `prune()`. */
  confirm(fingerprint: number): boolean {
    if (!this.#fingerprints.has(fingerprint)) return false;
    this.#fingerprints.set(fingerprint, true);
    return true;
  }

  add(fingerprint: number): void {
    if (this.#fingerprints.size >= MAX_FINGERPRINTS) return;
    this.#fingerprints.set(fingerprint, true);
    // Each write has the whole set, so they get rarer as it grows.
    if (++this.#unsaved >= 128 + this.#fingerprints.size / 16) void this.#save();
  }

  /** Forgets the keys that are gone. Call it after a complete comparison. */
  async prune(): Promise<void> {
    const { size } = this.#fingerprints;
    for (const [fingerprint, isListed] of this.#fingerprints) {
      if (isListed) this.#fingerprints.set(fingerprint, false);
      else this.#fingerprints.delete(fingerprint);
    }
    if (this.#unsaved > 0 || this.#fingerprints.size < size / 2) await this.#save();
  }

  #save(): Promise<void> {
    this.#unsaved = 0;
    const bytes = Buffer.alloc(this.#fingerprints.size * FINGERPRINT_BYTES);
    let at = 0;
    for (const fingerprint of this.#fingerprints.keys()) at = bytes.writeUIntBE(fingerprint, at, FINGERPRINT_BYTES);
    return this.#store.save(FORMAT + bytes.toString("latin1"));
  }
}
