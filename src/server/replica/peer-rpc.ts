/**
 * RPCs between replicas, mainly for operations that need the leader's in-memory state (lease TTLs) or that only the
 * leader may perform (membership changes).
 *
 *     request:  u32 id | u8 operation | JSON arguments        response: u32 id | u8 ok | JSON result or error
 *
 * These calls are rare or batched, so JSON is fast enough. Member and lease IDs are encoded as decimal strings.
 */
import type { Clock, GroupId, MemberId, Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { FrameKind, type Transport } from "../peers/transport.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** The RPC operations. The numbers are part of the wire format. */
export const Operation = {
  renewLease: 1,
  leaseTimeToLive: 2,
  changeMembership: 3,
  retainedIndex: 5,
  leaseReport: 7,
  revisionSamples: 8,
  history: 9,
  compactEarly: 10,
  slowLeader: 11,
  abandoned: 12,
} as const;
export type Operation = (typeof Operation)[keyof typeof Operation];

/** Maximum size of one request or response, in bytes. */
const MAX_REQUEST_BYTES: number = 1 << 16;

export type RpcHandler = (args: unknown, from: MemberId) => Promise<unknown>;

export interface PeerRpcPorts {
  readonly environment: { readonly clock: Clock };
  readonly transport: Transport;
  readonly group: GroupId;
}

interface PendingCall {
  readonly to: MemberId;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: unknown) => void;
  readonly timer: Scheduled;
}

export class PeerRpc {
  #nextId = 1;
  readonly #pending = new Map<number, PendingCall>();
  readonly #clock: Clock;
  readonly #transport: Transport;
  readonly #group: GroupId;
  readonly #handlers: ReadonlyMap<number, RpcHandler>;

  constructor({ environment, transport, group }: PeerRpcPorts, handlers: ReadonlyMap<number, RpcHandler>) {
    this.#clock = environment.clock;
    this.#transport = transport;
    this.#group = group;
    this.#handlers = handlers;
  }

  /** Sends a frame and flushes it immediately, because a caller is waiting for the response. */
  #send(to: MemberId, kind: FrameKind, payload: Uint8Array): boolean {
    const sent = this.#transport.send(to, this.#group, kind, [payload], false);
    this.#transport.flush();
    return sent;
  }

  call(to: MemberId, operation: Operation, args: unknown, timeoutMs: number): Promise<unknown> {
    const id = this.#nextId++ >>> 0;
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () => {
        this.#pending.delete(id);
        reject(etcdErrors.timeoutDueToConnectionLost());
      });
      this.#pending.set(id, { to, resolve, reject, timer });
      if (!this.#send(to, FrameKind.request, encodeFrame(id, operation, args))) this.#fail(id, etcdErrors.noLeader());
    });
  }

  handleRequest(from: MemberId, payload: Uint8Array): void {
    const request = decodeFrame(payload);
    if (request === null) return;
    const handler = this.#handlers.get(request.code);
    if (handler === undefined) return;
    handler(request.body, from).then(
      (body) => this.#send(from, FrameKind.response, encodeFrame(request.id, 1, body ?? null)),
      (error: unknown) => this.#send(from, FrameKind.response, encodeFrame(request.id, 0, serializeError(error))),
    );
  }

  handleResponse(from: MemberId, payload: Uint8Array): void {
    const response = decodeFrame(payload);
    if (response === null) return;
    const pending = this.#pending.get(response.id);
    if (pending === undefined || pending.to !== from) return;
    if (response.code !== 1) {
      this.#fail(response.id, deserializeError(response.body));
      return;
    }
    this.#pending.delete(response.id);
    pending.timer.cancel();
    pending.resolve(response.body);
  }

  /**
   * Fails the pending calls to all members except the new leader, because a former leader's response would either not
   * arrive or be stale.
   */
  leaderChanged(leader: MemberId): void {
    for (const [id, pending] of this.#pending) {
      if (pending.to !== leader) this.#fail(id, etcdErrors.timeoutDueToLeaderFail());
    }
  }

  /**
   * Fails the pending calls to a peer whose connection broke, because their requests or responses may have been lost.
   */
  linkLost(peer: MemberId): void {
    for (const [id, pending] of this.#pending) {
      if (pending.to === peer) this.#fail(id, etcdErrors.timeoutDueToConnectionLost());
    }
  }

  stop(): void {
    for (const id of this.#pending.keys()) this.#fail(id, etcdErrors.serverStopped());
  }

  #fail(id: number, error: unknown): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    this.#pending.delete(id);
    pending.timer.cancel();
    pending.reject(error);
  }
}

/** Encodes a response frame that belongs to no request, so a member that does not know the operation ignores it. */
export function encodeNotification(operation: Operation, body: unknown): Uint8Array {
  return encodeFrame(0, operation, body);
}

/** Returns the body of a notification, or null if it is invalid or has another operation. */
export function decodeNotification(operation: Operation, payload: Uint8Array): unknown {
  return payload[4] === operation ? (decodeFrame(payload)?.body ?? null) : null;
}

function encodeFrame(id: number, code: number, body: unknown): Uint8Array {
  // The leading spaces reserve the bytes of the header, which avoids a second buffer.
  const bytes = encoder.encode(`     ${JSON.stringify(body)}`);
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(0, id, true);
  bytes[4] = code;
  return bytes;
}

function decodeFrame(payload: Uint8Array): { id: number; code: number; body: unknown } | null {
  if (payload.length < 5 || payload.length > MAX_REQUEST_BYTES) return null;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  try {
    const body: unknown = JSON.parse(decoder.decode(payload.subarray(5)));
    return { id: view.getUint32(0, true), code: view.getUint8(4), body };
  } catch {
    return null;
  }
}

interface SerializedError {
  readonly code: string;
  readonly status: number;
  readonly message: string;
}

function serializeError(error: unknown): SerializedError {
  if (error instanceof QuorateError) return { code: error.code, status: error.status, message: error.message };
  return { code: "INTERNAL", status: GrpcStatus.internal, message: String(error) };
}

function deserializeError(body: unknown): QuorateError {
  const { code, status, message } = (body ?? {}) as Partial<SerializedError>;
  const known = Object.values(GrpcStatus).find((value) => value === status);
  return new QuorateError(
    typeof code === "string" ? code : "INTERNAL",
    known ?? GrpcStatus.unknown,
    typeof message === "string" ? message : "unknown error",
  );
}
