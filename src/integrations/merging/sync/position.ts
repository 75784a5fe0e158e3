/**
 * Where a link resumes. It decides only the order of the work: every run compares all records, so a position that is
 * wrong or lost can delay a record, but cannot hide it.
 */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { HintStore } from "./hint-store.ts";

export type Side = "local" | "remote";

/** Listing fewer keys again is too cheap to be worth a write. */
const KEYS_PER_SAVE = 128;
const FORMAT = /^1 (\d{1,15}) (\d{1,15}) ([^\0]{0,1400})$/;

export class Position {
  /** For each store, the revision up to which its changes are copied, or left to the comparison. Infinite if unknown. */
  readonly revisions: Record<Side, number> = { local: Infinity, remote: Infinity };
  /** The path at which the comparison starts. */
  path: ByteString = "";
  readonly #store: HintStore;
  #stored: ByteString = "";
  #unsavedKeys = 0;
  /** Since the last complete comparison. A long one saves less often, and a restart repeats at most a fifth of it. */
  #comparedKeys = 0;

  constructor(store: HintStore) {
    this.#store = store;
  }

  /** Reads what an earlier link has stored, unless this one has a position of its own. */
  async load(ctx: OperationContext): Promise<void> {
    if (Object.values(this.revisions).some(Number.isFinite)) return;
    this.#stored = await ctx.race(this.#store.load());
    const [, local = Infinity, remote = Infinity, path = ""] = FORMAT.exec(this.#stored) ?? [];
    [this.revisions.local, this.revisions.remote, this.path] = [Number(local), Number(remote), path];
  }

  /** @param keys how many the link has passed since the last call */
  copied(side: Side, revision: number, keys: number): void {
    this.revisions[side] = revision;
    this.#count(keys);
  }

  compared(path: ByteString, keys: number): void {
    this.path = path;
    this.#comparedKeys += keys;
    this.#count(keys);
  }

  /** Call it after a complete comparison. */
  async rewind(): Promise<void> {
    this.path = "";
    this.#unsavedKeys = this.#comparedKeys = 0;
    if (this.#stored !== "") await this.save();
  }

  save(): Promise<void> {
    this.#unsavedKeys = 0;
    this.#stored = `1 ${this.revisions.local} ${this.revisions.remote} ${this.path}`;
    return this.#store.save(this.#stored);
  }

  #count(keys: number): void {
    this.#unsavedKeys += keys;
    if (this.#unsavedKeys >= Math.max(KEYS_PER_SAVE, this.#comparedKeys / 5)) void this.save();
  }
}
