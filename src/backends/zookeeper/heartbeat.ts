/**
 * Renews a session, and notices when its server falls silent. Heartbeats overlap and have no time limit, so a late
 * response still counts.
 */

import { unavailable } from "../../client/drivers/errors.ts";
import type { Lease } from "../../client/drivers/lease.ts";
import type { Scheduled } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { maxTickMs } from "./capabilities.ts";
import type { Connection } from "./connection.ts";
import { RenewalProof } from "./renewal-proof.ts";
import { confirmWithQuorum } from "./znodes.ts";

/**
 * On an ensemble, a heartbeat counts once the fourth after it has a response. At this rate the last one that counts is
 * at most a third of the timeout old, as on the other backends.
 */
const BEATS_PER_TTL = 15;
/** The other heartbeats are `sync` requests, which write nothing to disk. */
const BEATS_PER_WRITE = 5;
/** Silence is counted in heartbeats, so that a stalled event loop is not mistaken for a silent server. */
const MIN_SILENT_BEATS = 3;
const MAX_SILENT_BEATS = 7;
const MIN_SILENCE_MS = 1_000;
/** After this many refusals in a row, as from a throttling server, the session moves to another server. */
const MAX_REFUSED_BEATS = 3;

export class Heartbeat {
  readonly #lease: Lease;
  readonly #reconnect: (isSilent: boolean) => void;
  readonly #hasOtherServers: boolean;
  readonly #intervalMs: number;
  #current: { readonly connection: Connection; readonly proof: RenewalProof } | null = null;
  #timer: Scheduled;
  #silentBeats = 0;
  #refusedBeats = 0;
  #latencyMs = 0;
  #isStandalone = false;

  /** @param reconnect called while there is no usable connection, and each time that the silence has lasted too long */
  constructor(lease: Lease, hasOtherServers: boolean, reconnect: (isSilent: boolean) => void) {
    this.#lease = lease;
    this.#hasOtherServers = hasOtherServers;
    this.#reconnect = reconnect;
    this.#intervalMs = lease.ttlMs / BEATS_PER_TTL;
    this.#timer = nodeClock.after(this.#intervalMs, () => this.#tick());
    lease.onEnd(() => this.#timer.cancel());
  }

  /** How long a response may take before its connection is suspect. It adapts to a slow server. */
  get patienceMs(): number {
    const adapted = Math.min(2 * this.#latencyMs, MAX_SILENT_BEATS * this.#intervalMs);
    return Math.max(MIN_SILENCE_MS, MIN_SILENT_BEATS * this.#intervalMs, adapted);
  }

  get isSilent(): boolean {
    return this.#silentBeats * this.#intervalMs >= this.patienceMs;
  }

  /** Records that data has arrived. */
  heard(): void {
    this.#silentBeats = 0;
  }

  /** Waits as long as possible for the next response, because the server is known to be reachable. */
  expectSlowResponse(): void {
    this.#latencyMs = Number.POSITIVE_INFINITY;
  }

  /** Renews the session through a connection whose handshake has just succeeded, and sends later heartbeats on it. */
  async moveTo(connection: Connection, handshakeSentAt: number): Promise<void> {
    this.#latencyMs = nodeClock.now() - handshakeSentAt;
    if (this.#isStandalone) this.#lease.extend(handshakeSentAt);
    const proof = new RenewalProof(handshakeSentAt, maxTickMs(this.#lease.ttlMs) / 2);
    await this.#send(connection, proof, "write");
    if (!connection.ended) this.#current = { connection, proof };
  }

  #tick(): void {
    if (!this.#lease.check()) return;
    this.#timer = nodeClock.after(this.#intervalMs, () => this.#tick());
    const current = this.#current?.connection.ended === false ? this.#current : null;
    const { isSilent } = this;
    if (current !== null && this.#silentBeats > 0) {
      const error = unavailable(`server ${current.connection.address} does not respond`);
      this.#lease.failed(error, nodeClock.now() - this.#intervalMs);
    }
    this.#silentBeats = isSilent ? 1 : this.#silentBeats + 1;
    if (isSilent || current === null) this.#reconnect(isSilent);
    if (current === null) return;
    const { connection, proof } = current;
    const isWriteDue = nodeClock.now() - proof.committedAt > (BEATS_PER_WRITE - 0.5) * this.#intervalMs;
    this.#send(connection, proof, isWriteDue ? "write" : "sync").catch((error: Error) => {
      if (connection !== this.#current?.connection) return;
      this.#lease.failed(error);
      if (connection.ended || !this.#hasOtherServers) return;
      if (++this.#refusedBeats % MAX_REFUSED_BEATS === 0) this.#reconnect(false);
    });
  }

  async #send(connection: Connection, proof: RenewalProof, kind: "sync" | "write"): Promise<void> {
    const sentAt = nodeClock.now();
    await (kind === "write" ? confirmWithQuorum(connection) : connection.send(connection.protocol.sync()));
    const now = nodeClock.now();
    this.#refusedBeats = 0;
    this.#latencyMs = now - sentAt;
    if (kind === "write") this.#isStandalone = connection.isStandalone;
    const renewedAt = proof.record(sentAt, now, kind);
    // A standalone server expires sessions itself, and nothing can replace it.
    this.#lease.extend(this.#isStandalone ? sentAt : renewedAt);
  }
}
