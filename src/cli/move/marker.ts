/**
 * The key that marks an unfinished copy in a cluster or in PostgreSQL. Every write of a move rewrites it. Its value is
 * `RUN[@STATE] MOVE SOURCE`, and each run has its own ID, so a later run excludes an earlier one. See docs/internals/seals.md.
 */
import { randomUUID } from "node:crypto";
import type { Store } from "../../client/connection/store.ts";
import {
  comparison,
  deleteOp,
  getOp,
  isAbsent,
  NO_END,
  putOp,
  rangeAt,
  rangeRequest,
} from "../../client/kv/requests.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, Compare, RequestOp } from "../../shared/wire/kv.ts";
import { callError } from "../failure.ts";
import {
  type Checkpoint,
  type ClientChange,
  findClientChange,
  impliedCheckpoint,
  type MarkerState,
} from "./client-changes.ts";

export const MARKER_KEY = "move//unfinished";
const DELETED_KEYS = 100;
const LISTED_KEYS = 5_000;
const WRITES_PER_CHECKPOINT = 16;
/** The state of a target without copied keys. It needs no history, which raising the revision compacts. */
const EMPTY = "empty";
const HAS_CLIENT_KEYS: ClientChange = { isCertain: true, detail: "it has keys that the move did not write" };
const ONLY_MARKER = [isAbsent(NO_END, MARKER_KEY), isAbsent(`${MARKER_KEY}\0`, NO_END)];

export interface MoveIdentity {
  readonly moveId: string;
  readonly source: string;
}

export interface UnfinishedCopy extends MoveIdentity {
  /** Whether discarding it could undo a client's work. */
  readonly isUsed: boolean;
  readonly change?: ClientChange;
}

export function describeCopy(markerValue: ByteString, isUsed: boolean): UnfinishedCopy {
  const [, moveId = "", ...source] = textOf(markerValue).split(" ");
  return { moveId, source: source.join(" "), isUsed };
}

export async function readUnfinishedCopy(store: Store, isPostgres: boolean = false): Promise<UnfinishedCopy | null> {
  const state = await readMarker(store);
  if (state === null) return null;
  const change = await changeIn(store, state, isPostgres);
  return { ...describeCopy(state.marker.value, change !== null), ...(change !== null && { change }) };
}

export async function countKeys(store: Store): Promise<number> {
  return (await store.range(rangeRequest(NO_END, { rangeEnd: NO_END, countOnly: true }))).count;
}

export class Marker {
  /** The value without a state. */
  readonly value: ByteString;
  readonly #runId = randomUUID();
  /** What the next write records. Null while the target has no copied keys. */
  #checkpoint: Checkpoint | null = null;
  #hasFoundChange = false;

  constructor({ moveId, source }: MoveIdentity) {
    this.value = byteStringOfText(`${this.#runId} ${moveId} ${source}`);
  }

  /** Marks an empty store, or discards the unfinished copy that the checks have accepted. Only the marker remains. */
  async claim(store: Store, hasCopy: boolean, isPostgres: boolean = false): Promise<void> {
    const earlier = hasCopy ? await readMarker(store) : null;
    let compare = [isAbsent(NO_END, NO_END)];
    if (earlier !== null) {
      if ((await changeIn(store, earlier, isPostgres)) !== null) throw targetChanged();
      this.#checkpoint = checkpointAt(earlier);
      compare = [comparison(MARKER_KEY, { value: earlier.marker.value })];
    }
    const { succeeded, header } = await store.txn({ compare, success: [this.#put()], failure: [] });
    if (!succeeded) throw targetChanged();
    if (earlier === null) return;
    await this.#requireUnchanged(store);
    await this.#discard(store, NO_END, MARKER_KEY, header.revision);
    await this.#discard(store, `${MARKER_KEY}\0`, NO_END, header.revision);
    this.#checkpoint = null;
    await this.#write(store, []);
  }

  /** Throws unless a store with this number of keys and this marker is as `claim` left it. */
  requireClaimed(keys: number, markerValue: ByteString | null): void {
    if (markerValue?.startsWith(this.#runId) !== true) throw takenOver();
    if (keys > 1) throw targetChanged();
  }

  /** Returns a store whose writes rewrite the marker, and fail if another run has replaced it. */
  guard(store: Store): Store {
    let count = 0;
    const write = async (ops: readonly RequestOp[]): ReturnType<Store["txn"]> => {
      if (this.#checkpoint === null) await this.#beginCopy(store);
      else if (++count % WRITES_PER_CHECKPOINT === 0) await this.#advance(store);
      return await this.#write(store, ops);
    };
    const writes: Pick<Store, "txn" | "put"> = {
      txn: async (request) => {
        const { header, responses } = await write([{ type: "txn", request }]);
        if (responses[0]?.type !== "txn") throw callError("the target's response lacks a transaction's result");
        return { ...responses[0].result, header };
      },
      // A restore uses a put for a value that does not fit into a transaction.
      put: async (request) => {
        await write([]);
        const result = await store.put(request);
        const { revision } = result.header;
        const before = await this.#advance(store, revision - 1);
        if (before !== null) this.#checkpoint = { ...before, revision };
        await this.#write(store, []);
        return result;
      },
    };
    return new Proxy(store, {
      get(_, name): unknown {
        if (name === "txn" || name === "put") return writes[name];
        const member: unknown = Reflect.get(store, name);
        return typeof member === "function" ? member.bind(store) : member;
      },
    });
  }

  async remove(store: Store): Promise<void> {
    await this.#write(store, [], deleteOp(MARKER_KEY));
  }

  async #beginCopy(store: Store): Promise<void> {
    const { succeeded, header, responses } = await store.txn({
      compare: ONLY_MARKER,
      success: [getOp(MARKER_KEY)],
      failure: [],
    });
    const marker = succeeded ? rangeAt(responses, 0).kvs[0] : undefined;
    if (marker === undefined) throw targetChanged();
    this.#checkpoint = checkpointAt({ marker, revision: header.revision });
  }

  /**
   * Moves the checkpoint past expired leases while their history exists. Returns null at a client's change, where the
   * checkpoint stays so that the next run finds that change too.
   */
  async #advance(store: Store, until?: number): Promise<Checkpoint | null> {
    const since = this.#checkpoint;
    if (since === null || this.#hasFoundChange) return null;
    const now = await readMarker(store);
    if (now === null) throw targetChanged();
    const state = { ...now, revision: until ?? now.revision };
    if ((await findClientChange(store, since, state)) !== null) {
      this.#hasFoundChange = true;
      return null;
    }
    this.#checkpoint = checkpointAt(state);
    return this.#checkpoint;
  }

  async #requireUnchanged(store: Store): Promise<void> {
    if ((await this.#advance(store)) === null) throw targetChanged();
  }

  /** Never deletes a key that was written after `revision`. */
  async #discard(store: Store, start: ByteString, rangeEnd: ByteString, revision: number): Promise<void> {
    const guarded = this.guard(store);
    for (let key = start; ;) {
      const { kvs } = await store.range(rangeRequest(key, { rangeEnd, keysOnly: true, limit: LISTED_KEYS }));
      await this.#requireUnchanged(store);
      if (kvs.length === 0) return;
      for (let at = 0; at < kvs.length; at += DELETED_KEYS) {
        const end = `${kvs.slice(at, at + DELETED_KEYS).at(-1)?.key}\0`;
        const compare = [isUnwrittenSince(revision, key, end)];
        const { succeeded } = await guarded.txn({ compare, success: [deleteOp(key, end)], failure: [] });
        if (!succeeded) throw targetChanged();
        key = end;
      }
    }
  }

  #put(): RequestOp {
    const state = this.#checkpoint === null ? EMPTY : `${this.#checkpoint.revision}:${this.#checkpoint.version}`;
    return putOp(MARKER_KEY, this.value.replace(" ", `@${state} `));
  }

  async #write(store: Store, ops: readonly RequestOp[], last: RequestOp = this.#put()): ReturnType<Store["txn"]> {
    // Compares only the run's ID, because concurrent writes can record different checkpoints.
    const compare = [
      comparison(MARKER_KEY, { value: this.#runId }, ">"),
      comparison(MARKER_KEY, { value: `${this.#runId}~` }, "<"),
    ];
    const result = await store.txn({ compare, success: [...ops, last], failure: [] });
    if (!result.succeeded) throw takenOver();
    return result;
  }
}

async function readMarker(store: Store): Promise<MarkerState | null> {
  const {
    kvs: [marker],
    header,
  } = await store.range(rangeRequest(MARKER_KEY));
  return marker === undefined ? null : { marker, revision: header.revision };
}

async function changeIn(store: Store, state: MarkerState, isPostgres: boolean): Promise<ClientChange | null> {
  const { value, modRevision } = state.marker;
  const recorded = /^[^ @]+@([^ ]+)/.exec(value)?.[1];
  const compare = recorded === EMPTY ? ONLY_MARKER : [isUnwrittenSince(modRevision, NO_END, NO_END)];
  if (!(await store.txn({ compare, success: [], failure: [] })).succeeded) return HAS_CLIENT_KEYS;
  if (recorded === EMPTY) return null;
  const numbers = /^(\d+):(\d+)$/.exec(recorded ?? "");
  const since =
    numbers === null
      ? await impliedCheckpoint(store, state, isPostgres)
      : { revision: Number(numbers[1]), version: Number(numbers[2]) };
  return await findClientChange(store, since, state);
}

function checkpointAt({ marker, revision }: MarkerState): Checkpoint {
  return { revision, version: marker.version };
}

function isUnwrittenSince(revision: number, key: ByteString, rangeEnd: ByteString): Compare {
  return comparison(key, { modRevision: revision + 1 }, "<", rangeEnd);
}

function targetChanged(): Error {
  return callError("another client has written to the target since it was checked: stop that client");
}

function takenOver(): Error {
  return callError("another run of quorate move has taken over the target: let it finish");
}
