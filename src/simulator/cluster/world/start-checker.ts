/**
 * Checks the first answer of each incarnation of a member, by sending a serializable read as soon as it accepts calls.
 * Its revision must include:
 *
 * - after a clean shutdown, everything that the member knew to be committed;
 * - after a crash, what it knew to be committed when it issued its last durable write;
 * - on a new or visibly damaged disk, everything that the cluster had committed when the member started.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, EngineStart, Input, Status } from "../../../server/consensus/engine.ts";
import { decodeRangeResponse, encodeRangeRequest } from "../../../shared/wire/kv-codec.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { WorldMember } from "./member.ts";

const PROPERTY = "a member is right from its first answer";
const READ = encodeRangeRequest(rangeRequest("start", { serializable: true }));

interface Progress {
  /** The index that the next incarnation must have applied before it answers. */
  required: number;
  commit: number;
  /** The writes in flight, each with the commit index at which it was issued. */
  writes: { readonly number: number; readonly commit: number }[];
}

export class StartChecker {
  readonly #members = new Map<MemberId, Progress>();
  /** The index that each member's current incarnation must have applied before it answers. */
  readonly #expected = new Map<MemberId, number>();
  /** The revision after each committed entry, by index. */
  readonly #revisions: number[] = [0];
  readonly #violated: (property: string, message: string) => void;

  constructor(violated: (property: string, message: string) => void) {
    this.#violated = violated;
  }

  committed(index: number, revision: number): void {
    this.#revisions[index] = revision;
  }

  started(id: MemberId, { untrusted, snapshot, entries }: EngineStart): void {
    const knowsNothing = untrusted || (snapshot === null && entries.length <= 1);
    const required = this.#members.get(id)?.required ?? 0;
    this.#expected.set(id, knowsNothing ? this.#revisions.length - 1 : required);
    this.#members.set(id, { required, commit: 0, writes: [] });
  }

  stepped(id: MemberId, input: Input): void {
    if (input.type !== "durable") return;
    const progress = this.#members.get(id);
    if (progress === undefined) return;
    for (const { number, commit } of progress.writes)
      if (number <= input.write) progress.required = Math.max(progress.required, commit);
    progress.writes = progress.writes.filter(({ number }) => number > input.write);
  }

  drained(id: MemberId, { write }: Effects, { commit, durableIndex }: Status): void {
    const progress = this.#members.get(id);
    if (progress === undefined) return;
    progress.commit = Math.min(commit, durableIndex);
    if (write !== null) progress.writes.push({ number: write.number, commit });
  }

  stoppedCleanly(id: MemberId): void {
    const progress = this.#members.get(id);
    if (progress !== undefined) progress.required = Math.max(progress.required, progress.commit);
  }

  lostData(id: MemberId): void {
    this.#members.delete(id);
  }

  serving({ id, name, endpoint }: WorldMember): void {
    const expected = this.#revisions[this.#expected.get(id) ?? 0] ?? 0;
    endpoint.call("/etcdserverpb.KV/Range", READ, {
      message: () => {},
      end: () => {},
      response: (bytes) => {
        const { revision } = decodeRangeResponse(bytes).header;
        if (revision < expected)
          this.#violated(
            PROPERTY,
            `${name} first answered at revision ${revision}, but must know revision ${expected}`,
          );
      },
    });
  }
}
