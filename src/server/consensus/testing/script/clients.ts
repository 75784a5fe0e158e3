/** Tracks the client requests of a scripted cluster and their outcomes. */
import type { MemberId } from "../../../../environment.ts";
import type { Entry, Position, Refusal } from "../../engine.ts";
import { EntryKind } from "../../engine.ts";
import { decodeValue } from "./format.ts";
import { ScriptError } from "./scenario-file.ts";

/** A proposal, a read, a membership change or a leadership transfer. */
export interface ClientRequest {
  /** The name used in scripts and transcripts. */
  readonly name: string;
  readonly member: MemberId;
  /** The log position assigned to a proposal or membership change. Null until the leader accepts it. */
  position: Position | null;
  refusal: Refusal | null;
  /** For a read: the read index that the engine granted, and the value returned. Each is null until known. */
  readIndex: number | null;
  result: string | null;
}

export class Clients {
  /** The entries that any member has reported as committed. Log index `i` is at `committed[i - 1]`. */
  readonly committed: Entry[] = [];
  readonly #requests: ClientRequest[] = [];
  readonly #requestsByName = new Map<string, ClientRequest>();

  /** Registers a named request and returns its ID. IDs are sequential, starting at 1. */
  begin(name: string, member: MemberId): number {
    if (this.#requestsByName.has(name))
      throw new ScriptError(`a request named ${name} already exists: use another name`);
    const id = this.beginUnnamed(name, member);
    this.#requestsByName.set(name, this.byId(id));
    return id;
  }

  /** Registers a request that a script can refer to only as the most recent request. */
  beginUnnamed(description: string, member: MemberId): number {
    return this.#requests.push({
      name: description,
      member,
      position: null,
      refusal: null,
      readIndex: null,
      result: null,
    });
  }

  get last(): ClientRequest {
    return this.byId(this.#requests.length);
  }

  byId(id: number): ClientRequest {
    const request = this.#requests[id - 1];
    if (request === undefined) throw new RangeError(`an engine referred to unknown request ${id}`);
    return request;
  }

  byName(name: string): ClientRequest {
    const request = this.#requestsByName.get(name);
    if (request === undefined) throw new ScriptError(`no request is named ${name}`);
    return request;
  }

  /** Yields the member's reads that have a read index but no result yet. */
  *pendingReads(member: MemberId): Generator<ClientRequest> {
    for (const request of this.#requests) {
      if (request.member === member && request.readIndex !== null && request.result === null) yield request;
    }
  }

  /** Discards the member's pending reads after its process has crashed. */
  dropPendingReads(member: MemberId): void {
    for (const request of this.#requests)
      if (request.member === member && request.result === null) request.readIndex = null;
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
