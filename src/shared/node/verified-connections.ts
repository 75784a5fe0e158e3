/**
 * Closes open TLS connections whose remote certificate has expired or was revoked, or whose CA is no longer trusted.
 */
import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { findPath } from "./certificate-path.ts";
import type { RevocationList } from "./revocation-list.ts";
import type { Trust } from "./trust.ts";

const CHECK_EVERY_MS = 1_000;

export interface VerifiedConnectionsOptions {
  readonly trust: () => Trust;
  readonly revoked: RevocationList | null;
  readonly closing: (socket: TLSSocket, reason: string) => void;
}

/** Connections that presented the same certificates. */
interface Group {
  readonly presented: readonly X509Certificate[];
  readonly serials: readonly string[];
  readonly sockets: Set<TLSSocket>;
  /** The trusted CAs against which a certification path was last found, and the time at which that path expires. */
  verified: { readonly trust: Trust; readonly until: number } | null;
}

export class VerifiedConnections {
  readonly #options: VerifiedConnectionsOptions;
  readonly #groups = new Map<string, Group>();
  #timer: NodeJS.Timeout | undefined;

  constructor(options: VerifiedConnectionsOptions) {
    this.#options = options;
  }

  add(socket: TLSSocket, presented: readonly X509Certificate[]): void {
    if (socket.destroyed) return;
    const key = presented.map(({ fingerprint256 }) => fingerprint256).join();
    const serials = presented.map(({ serialNumber }) => serialNumber);
    const group = this.#groups.get(key) ?? { presented, serials, sockets: new Set(), verified: null };
    this.#groups.set(key, group);
    group.sockets.add(socket);
    this.#timer ??= setInterval(() => void this.#check(), CHECK_EVERY_MS).unref();
    socket.once("close", () => {
      group.sockets.delete(socket);
      if (group.sockets.size === 0) this.#groups.delete(key);
      if (this.#groups.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    });
  }

  async #check(): Promise<void> {
    const { revoked, closing } = this.#options;
    // Ignore a failed reload and keep the previous list, because a CRL that is missing or being rewritten must not
    // disconnect the whole cluster.
    await revoked?.refresh();
    for (const group of this.#groups.values()) {
      const reason = revoked?.revocation(group.serials) ?? this.#pathProblem(group);
      if (reason === null) continue;
      for (const socket of group.sockets) {
        closing(socket, reason);
        socket.destroy();
      }
    }
  }

  #pathProblem(group: Group): string | null {
    const trust = this.#options.trust();
    if (group.verified?.trust === trust && Date.now() <= group.verified.until) return null;
    // Node's default CAs cannot always be listed, and they never change. With those CAs, the presented certificates
    // serve as trust anchors.
    const anchors = trust.options.ca === undefined ? group.presented : trust.anchors;
    const path = findPath(group.presented, anchors);
    if (path !== null) {
      group.verified = { trust, until: Math.min(...path.map(({ validToDate }) => validToDate.getTime())) };
      return null;
    }
    const expired = group.presented.find(({ validToDate }) => validToDate.getTime() < Date.now());
    return expired === undefined
      ? "the CA of its certificate has expired or is no longer trusted"
      : `certificate serial ${expired.serialNumber.toLowerCase()} expired at ${expired.validToDate.toISOString()}; renew it`;
  }
}
