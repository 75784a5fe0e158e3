import { GrpcStatus, QuorateError } from "../../errors.ts";
import { readConfig } from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import type { Outgoing } from "./partition-writer.ts";
import { AT, encodeBatch } from "./records.ts";
import type { KafkaCompression } from "./types.ts";

/** The default of `socket.request.max.bytes`. A broker closes the connection of a larger request without a response. */
const MAX_REQUEST_BYTES = 100 * 2 ** 20;
/** Room for the request's fields around a batch. */
const FRAMING_BYTES = 1024;
const NO_SEQUENCE = { producerId: -1n, epoch: -1, next: -1 };

/**
 * A topic's `max.message.bytes`. Operators change it while clients run, so the producer reads it again before it rejects
 * a record, and after the broker has rejected one.
 */
export class SizeLimit {
  readonly #cluster: Cluster;
  readonly #compression: KafkaCompression;
  /** Null if this user may not read the configuration. The broker then decides. */
  #configured: number | null = null;

  constructor(cluster: Cluster, compression: KafkaCompression) {
    this.#cluster = cluster;
    this.#compression = compression;
  }

  get bytes(): number {
    return this.#configured ?? MAX_REQUEST_BYTES - FRAMING_BYTES;
  }

  async read(topic: string): Promise<void> {
    const config = await readConfig(this.#cluster, topic, ["max.message.bytes"]);
    this.#configured = Number(config.get("max.message.bytes")) || null;
  }

  allows(outgoing: Outgoing): boolean {
    return outgoing.size + AT.records <= this.bytes || this.#storedSize(outgoing) <= this.bytes;
  }

  /** @param refusal the broker's error, if it rejected the record */
  tooLarge(outgoing: Outgoing, refusal?: QuorateError): QuorateError {
    const stored = this.#storedSize(outgoing);
    const parts = `key, headers and framing${this.#compression === "none" ? "" : `, after ${this.#compression}`}`;
    const limit = stored > this.bytes ? `limit is ${this.bytes}` : "which the broker rejected as too large";
    const message =
      `topic.publish: message is ${outgoing.record.value?.length ?? 0} bytes (${stored} with ${parts}), ${limit}; ` +
      "store the payload externally and send a reference, or raise the topic's max.message.bytes";
    return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message, { cause: refusal?.cause });
  }

  /** The limit applies to a batch as it is stored, so a record that may exceed it is encoded to find its exact size. */
  #storedSize(outgoing: Outgoing): number {
    outgoing.storedSize ??= encodeBatch(this.#cluster.peer, [outgoing.record], NO_SEQUENCE, this.#compression).length;
    return outgoing.storedSize;
  }
}
