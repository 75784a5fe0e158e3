/** The options of `Partitions`, and their validation. */
import { badValue, MISPLACED, type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { CallOptions } from "../../connection/store.ts";

/** Options for `Partitions`. */
export interface PartitionsOptions {
  /** The number of partitions, at most 4,096. The first `own` stores it, and a client with another gets `MISMATCH`. */
  readonly count: number;
  /**
   * How long a handler may run after its signal has aborted, in ms. It is then fenced. A handover first gives the running
   * callbacks of `run` the same time. Default 5 s.
   */
  readonly handOverMs?: number;
  /** How long a crashed process keeps its partitions, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /**
   * No partition is assigned until this many processes have joined. A call of `own` that has seen an owner never waits
   * again. Default 1.
   *
   * An owner that the call saw while it waited for its `instanceId` counts too. When one process takes a partition,
   * the others stop waiting.
   */
  readonly minMembers?: number;
}

/** Options for `Partitions.own`. */
export interface OwnOptions extends Pick<CallOptions, "signal"> {
  /** What `ownerOf` reports for this process, such as its URL. At most 512 bytes. Default: `host:pid`. */
  readonly value?: string;
  /** Replaces `PartitionsOptions.handOverMs` for this handler. */
  readonly handOverMs?: number;
  /**
   * A name of this process that survives a restart, such as its pod's. At most 512 bytes. The process joins when the
   * previous one of that name is gone, or after one TTL, so a crash loop holds only one share. Default: it joins at once.
   */
  readonly instanceId?: string;
  /** Replaces `PartitionsOptions.minMembers` for this call. */
  readonly minMembers?: number;
}

/** Options for `Partitions.call`. */
export interface PartitionCallOptions extends CallOptions {
  /** The limit for all attempts and waits together, in ms. Keep it above the owners' TTL. Default 30 s. */
  readonly timeoutMs?: number;
  /** Whether the call is safe to repeat. Default false: it is repeated only if it has certainly not run. */
  readonly idempotent?: boolean;
}

/** Each process holds a copy of all owners. These limits keep it below 3 MB. */
export const MAX_PARTITIONS = 4_096;
const MAX_VALUE_BYTES = 512;

function shortText(inner: Rule, example: string): Rule {
  return (value, call, name) => {
    const text = inner(value, call, name);
    if (byteStringOfText(text as string).length <= MAX_VALUE_BYTES) return text;
    throw badValue(value, call, name, `give at most ${MAX_VALUE_BYTES} bytes, such as ${example}`);
  };
}

export const PARTITIONS: Spec<PartitionsOptions> = {
  count: required(is.integer(1, MAX_PARTITIONS)),
  handOverMs: is.positiveDuration,
  ttlMs: is.positiveDuration,
  minMembers: is.integer(1),
  [MISPLACED]: { instanceid: "pass it to own()" },
};
export const OWN: Spec<OwnOptions> = {
  ...is.SIGNAL,
  value: shortText(is.textOrNumber, "a URL"),
  handOverMs: is.positiveDuration,
  instanceId: shortText(is.orNumber(is.nonEmptyText), "a pod's name"),
  minMembers: is.integer(1),
};
export const ROUTED_CALL: Spec<PartitionCallOptions> = { ...is.CALL, idempotent: is.boolean };
