/** Tracks the client requests of a scripted cluster and their outcomes. */
import type { MemberId } from "../../../../environment.ts";
import type { Entry, Position, Refusal } from "../../engine.ts";
import { EntryKind } from "../../engine.ts";
import { decodeValue } from "./format.ts";
import { ScriptError } from "./scenario-file.ts";

/** A proposal, a read, a membership change or a leadership transfer. */
export interface Call {
  /** The name used in scripts and transcripts. */
  readonly name: string;
  readonly member: MemberId;
  /** The log position assigned to a proposal or membership change. Null until the leader accepts it. */
  position: Position | null;
  refused: Refusal | null;
  /** For a read: the read index that the engine granted, and the value returned. Each is null until known. */
  readIndex: number | null;
  result: string | null;
}

export class Clients {
  /** The entries that any member has reported as committed. Entry `i` is at `committed[i - 1]`. */
  readonly committed: Entry[] = [];
  readonly #calls: Call[] = [];
  readonly #callsByName = new Map<string, Call>();

  /** Registers a named call and returns its ID. IDs are sequential, starting at 1. */
  begin(name: string, member: MemberId): number {
    if (this.#callsByName.has(name)) throw new ScriptError(`a call named ${name} already exists: use another name`);
    const id = this.beginUnnamed(name, member);
    this.#callsByName.set(name, this.byId(id));
    return id;
  }

  /** Registers a call that a script can refer to only as the most recent call. */
  beginUnnamed(description: string, member: MemberId): number {
    return this.#calls.push({
      name: description,
      member,
      position: null,
      refused: null,
      readIndex: null,
      result: null,
    });
  }

  get last(): Call {
    return this.byId(this.#calls.length);
  }

  byId(id: number): Call {
    const call = this.#calls[id - 1];
    if (call === undefined) throw new RangeError(`an engine referred to unknown call ${id}`);
    return call;
  }

  byName(name: string): Call {
    const call = this.#callsByName.get(name);
    if (call === undefined) throw new ScriptError(`no call is named ${name}`);
    return call;
  }

  /** Yields the member's reads that have a read index but no result yet. */
  *pendingReads(member: MemberId): Generator<Call> {
    for (const call of this.#calls) {
      if (call.member === member && call.readIndex !== null && call.result === null) yield call;
    }
  }

  /** Discards the member's pending reads after its process has crashed. */
  dropPendingReads(member: MemberId): void {
    for (const call of this.#calls) if (call.member === member && call.result === null) call.readIndex = null;
  }

  recordCommitted(entry: Entry): void {
    this.committed[entry.index - 1] ??= entry;
  }

  /**
   * Returns a proposal's outcome: "committed", "lost" if another entry was committed at its index, or otherwise
   * "pending". A refused proposal stays "pending".
   */
  outcomeOf(name: string): "committed" | "lost" | "pending" {
    const { position } = this.byName(name);
    if (position === null) return "pending";
    const entry = this.committed[position.index - 1];
    if (entry === undefined) return "pending";
    return entry.epoch === position.epoch ? "committed" : "lost";
  }

  /** Returns the last value written at or before `index`, or "nothing" if there is none. */
  valueAt(index: number): string {
    for (let i = Math.min(index, this.committed.length) - 1; i >= 0; i--) {
      const entry = this.committed[i];
      if (entry?.kind === EntryKind.command) return decodeValue(entry.data);
    }
    return "nothing";
  }
}
