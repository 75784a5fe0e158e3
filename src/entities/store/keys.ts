/** The keys of an entity type, under `entity/<name>//`. docs/internals/entities.md describes their values. */
import { keyPart, namePrefix, textOfPart } from "../../client/kv/names.ts";
import { hex } from "../../client/kv/ordered-ids.ts";
import { murmur3 } from "../../client/placement/murmur3.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** 128 bits. It tells values apart, and is not cryptographic. */
export function digestOf(text: string): ByteString {
  return [1, 2, 3, 4].map((seed) => hex(murmur3(text, seed) >>> 0, 8)).join("");
}

export class EntityKeys {
  readonly prefix: ByteString;
  readonly states: ByteString;
  readonly calls: ByteString;
  /** The call IDs of tasks. They have no lease. */
  readonly taskCalls: ByteString;
  /** Reserved. If it exists, the type is spread over several stores, and an absent record may be in another. */
  readonly layout: ByteString;
  /** The mark of an encrypted type, as for tasks. */
  readonly format: ByteString;
  /** The markers of the batcher. */
  readonly writers: ByteString;

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(name: string) {
    this.prefix = namePrefix("entity", name);
    this.states = `${this.prefix}state/`;
    this.calls = `${this.prefix}call/`;
    this.taskCalls = `${this.prefix}task-call/`;
    this.layout = `${this.prefix}layout`;
    this.format = `${this.prefix}format`;
    this.writers = `${this.prefix}writer/`;
  }

  state(key: string): ByteString {
    return this.states + encodeURIComponent(key);
  }

  keyOfState(stateKey: ByteString): string {
    return textOfPart(stateKey.slice(this.states.length));
  }

  /** Returns the key of the entity to which a record or a call ID belongs. */
  entityOf(storeKey: ByteString): string {
    return textOfPart(storeKey.slice(this.prefix.length).split("/")[1] ?? "");
  }

  claim(key: string): ByteString {
    return `${this.prefix}claim/${encodeURIComponent(key)}`;
  }

  callsOf(key: string): ByteString {
    return `${this.calls}${encodeURIComponent(key)}/`;
  }

  call(key: string, callId: string): ByteString {
    return this.callsOf(key) + keyPart(callId, "callId");
  }

  taskCallsOf(key: string): ByteString {
    return `${this.taskCalls}${encodeURIComponent(key)}/`;
  }

  /** @param name tells apart the steps and runs of the task */
  taskCall(key: string, { type, id }: { readonly type: string; readonly id: string }, name: string): ByteString {
    return `${this.taskCallsOf(key)}${encodeURIComponent(type)}/${encodeURIComponent(id)}/${digestOf(name)}`;
  }

  taskOfCall(callKey: ByteString): { readonly type: string; readonly id: string } {
    const [, type = "", id = ""] = callKey.slice(this.taskCalls.length).split("/").map(textOfPart);
    return { type, id };
  }

  /** When a client of this task type last started to delete the call IDs of ended tasks. */
  swept(taskType: string): ByteString {
    return `${this.prefix}swept/${encodeURIComponent(taskType)}`;
  }
}
