/** Applies the participant's state machine to the records of one transaction, by compare-and-set. */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Participant, TransactionName, TransactionRecords } from "../participant.ts";
import {
  decodeRecord,
  encodeRecord,
  nextRecord,
  type RecordRequest,
  type ThreePhaseRecord,
} from "../protocol/three-phase/record.ts";
import { contended, malformedRecord, unsupported } from "./errors.ts";

const MAX_WRITES = 10;

/** @throws QuorateError `INVALID_ARGUMENT` if the participant supports only two-phase commit */
export function recordsOf({ name, records }: Participant<object>): TransactionRecords {
  if (typeof records?.replace !== "function") throw unsupported(name);
  return records;
}

export function supportsThreePhase({ records }: Participant<object>): boolean {
  return typeof records?.replace === "function";
}

export class RecordAccess {
  /**
   * The last record seen at each participant. This cache avoids a read before each write, but a cached record is never
   * returned as a reply.
   */
  readonly seen: Map<string, ThreePhaseRecord | null> = new Map();
  readonly #name: TransactionName;

  constructor(name: TransactionName) {
    this.#name = name;
  }

  /** @throws QuorateError `MALFORMED` */
  async read(participant: Participant<object>, call: CallOptions): Promise<ThreePhaseRecord | null> {
    const text = await recordsOf(participant).read(this.#name, call);
    const record = text === null ? null : decodeRecord(text);
    if (text !== null && record === null) throw malformedRecord(this.#name, participant.name);
    this.seen.set(participant.name, record);
    return record;
  }

  /** Applies a request to the participant's record, and returns the resulting record. */
  async apply(
    participant: Participant<object>,
    request: RecordRequest,
    call: CallOptions,
  ): Promise<ThreePhaseRecord | null> {
    let record = this.seen.get(participant.name) ?? null;
    for (let attempt = 0; attempt < MAX_WRITES; attempt++) {
      const next = nextRecord(record, request);
      if (next !== null && next !== record) {
        const expected = record === null ? null : encodeRecord(record);
        if (await recordsOf(participant).replace(this.#name, expected, encodeRecord(next), call)) {
          this.seen.set(participant.name, next);
          return next;
        }
      }
      record = await this.read(participant, call);
      if (nextRecord(record, request) === record) return record;
    }
    throw contended(this.#name);
  }
}
