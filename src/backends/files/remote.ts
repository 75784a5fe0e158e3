/** Code shared by the HTTP-based storages: options, timeouts, errors and resumable downloads. */

import type { Readable } from "node:stream";
import { GRPC, type TlsOptions } from "../../client/connection/grpc/options.ts";
import { encryptionOf, expectServer } from "../../client/connection/grpc/tls.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import type { StorageCall, StorageRead } from "../../client/files/storage.ts";
import type { Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { type Spec, STRICT } from "../../shared/arguments/check.ts";
import { timerDuration } from "../../shared/arguments/times.ts";
import { nextIteration, nodeClock } from "../../shared/node/clock.ts";
import { NO_RESUMPTION } from "../../shared/node/http-client.ts";
import type { SecureAgentOptions } from "../../shared/node/secure-agent.ts";

/** Options of both `hdfs` and `s3`. */
export interface RemoteStorageOptions {
  /**
   * How long the first call waits for the server to respond, in ms. Default 5000.
   *
   * On HDFS, each NameNode gets this long.
   */
  readonly connectTimeoutMs?: number;
  /**
   * How long a call waits for the server without making progress, in ms. Default 60,000.
   *
   * A multipart S3 upload gets this long for each 8 MiB in flight. An upload makes progress whenever its socket accepts
   * another 256 KiB; with an S3 `client` of your own, that needs the SDK's default HTTP handler. Time spent waiting for
   * your source or reader does not count.
   */
  readonly requestTimeoutMs?: number;
  /** A private CA or a client certificate for `https://` URLs. */
  readonly tls?: TlsOptions;
}

export const DEFAULT_REQUEST_TIMEOUT_MS = 60_000;

export const REMOTE: Spec<RemoteStorageOptions> = {
  connectTimeoutMs: timerDuration,
  requestTimeoutMs: timerDuration,
  tls: GRPC.tls,
  [STRICT]: true,
};

export function agentOptions(tls: TlsOptions | undefined): SecureAgentOptions {
  if (tls === undefined) return NO_RESUMPTION;
  const encryption = encryptionOf(tls);
  const { context, serverName, insecureSkipVerify } = encryption;
  return {
    ...NO_RESUMPTION,
    secureContext: context,
    currentContext: () => encryption.context,
    rejectUnauthorized: !insecureSkipVerify,
    ...expectServer(serverName),
  };
}

const PROTOCOL_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/wrong version number|packet length too long/, "this port does not use TLS: use http://"],
  [/alert (bad certificate|certificate required|unknown ca)/, "check tls.cert and tls.key"],
  [/ certificate/, "check tls.ca and tls.serverName"],
  [/Parse Error/, "check the port, and whether it needs https://"],
];

/** Returns the remedy for a connection failure that retrying does not fix, or undefined for any other error. */
export function protocolRemedy(error: unknown): string | undefined {
  return PROTOCOL_REMEDIES.find(([symptom]) => symptom.test(reasonOf(error)))?.[1];
}

/**
 * Describes a connection error. A host with several addresses fails with an AggregateError, which has a code but no
 * message.
 */
export function reasonOf(error: unknown): string {
  const { message, code } = error as Partial<NodeJS.ErrnoException>;
  return message?.trim() || String(code ?? error);
}

export function connectionFailed(server: string, cause: unknown): QuorateError {
  const remedy = protocolRemedy(cause) ?? "check the address and that the server is running";
  return unavailable(`${server}: ${reasonOf(cause)}; ${remedy}`, cause);
}

/** Returns the error for a response that a proxy or load balancer sent. Its status says nothing about the object. */
export function notFromServer(server: string, protocol: string, status: number): QuorateError {
  const remedy = "check the address, and any proxy or load balancer in front of the server";
  return unavailable(`${server}: the response (HTTP status ${status}) is not from ${protocol}; ${remedy}`);
}

/** Converts a server's error during a write. `NOT_FOUND` then means that the server dropped the unfinished upload. */
export function writeFailure(error: unknown): unknown {
  return hasCode(error, "NOT_FOUND")
    ? unavailable(`${reasonOf(error)}; the upload was interrupted: retry it`, error)
    : error;
}

const STATUSES = {
  NOT_FOUND: GrpcStatus.notFound,
  OUT_OF_RANGE: GrpcStatus.outOfRange,
  DISK_FULL: GrpcStatus.resourceExhausted,
  FAILED_PRECONDITION: GrpcStatus.failedPrecondition,
  STORAGE_FAILED: GrpcStatus.internal,
};

export function storageError(
  code: "NOT_FOUND" | "OUT_OF_RANGE" | "DISK_FULL" | "FAILED_PRECONDITION" | "STORAGE_FAILED",
  message: string,
  cause?: unknown,
): QuorateError {
  return new QuorateError(code, STATUSES[code], message, { cause });
}

/** Returns a context that ends when the caller's signal aborts. */
export function contextOf({ signal }: StorageCall): OperationContext {
  return new OperationContext(nodeClock, signal && { signal });
}

/** Node reports only the end of a write, so an upload shows its progress in slices of this size. */
const SLICE_BYTES = 256 * 1024;

/** Tracks when an upload's socket last accepted data. */
export class UploadProgress {
  lastAt: number = Number.NEGATIVE_INFINITY;

  /** The consumer must ask for a slice only when the socket has accepted the previous one. */
  *slices(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
    for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
      yield bytes.subarray(at, at + SLICE_BYTES);
      this.lastAt = nodeClock.now();
    }
  }
}

/**
 * Awaits a step that depends only on the server, with a timeout. The step must not include time spent waiting for a
 * slow upload source or download reader, which would count towards the timeout.
 * @param progress restarts the timeout
 */
export async function fromServer<T>(
  step: Promise<T>,
  timeoutMs: number,
  ctx: OperationContext,
  progress?: UploadProgress,
): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  let isWaiting = true;
  const expire = (): void => {
    const remainingMs = progress === undefined ? 0 : progress.lastAt + timeoutMs - nodeClock.now();
    if (remainingMs > 0 && isWaiting) timer = expireIn(remainingMs);
    else reject(new Error(`no response within ${timeoutMs} ms`));
  };
  // `soon` delays the expiry, so that a response that arrived during an event-loop stall is read first.
  const expireIn = (ms: number): Scheduled => nodeClock.after(ms, () => nodeClock.soon(expire), true);
  let timer = expireIn(timeoutMs);
  step.then(resolve, reject);
  try {
    return await ctx.race(promise);
  } finally {
    isWaiting = false;
    timer.cancel();
  }
}

export interface Download {
  readonly server: string;
  readonly timeoutMs: number;
  /** Requests the bytes from `offset`. Resolves with null if the object ends before that offset. */
  open(offset: number, ctx: OperationContext): Promise<Readable | null>;
}

const ATTEMPTS_WITHOUT_PROGRESS = 2;

/**
 * Downloads an object, resuming after a broken connection, because servers and proxies disconnect a reader that pauses.
 */
export async function* download(source: Download, options: StorageRead): AsyncGenerator<Uint8Array> {
  using ctx = contextOf(options);
  let offset = options.start ?? 0;
  for (let failures = 0; offset !== options.end;) {
    const body = await source.open(offset, ctx);
    if (body === null) return;
    const chunks: AsyncIterator<Uint8Array> = body[Symbol.asyncIterator]();
    const forget = ctx.onEnd(() => body.destroy());
    try {
      for (;;) {
        const next = await fromServer(chunks.next(), source.timeoutMs, ctx);
        if (next.done) return;
        offset += next.value.length;
        failures = 0;
        yield next.value;
        // Yield to the event loop, because V8 advances garbage collection in event-loop tasks. A fast socket delivers
        // up to 32 chunks per iteration, so dead buffers would otherwise accumulate while a collection waits to finish.
        await nextIteration();
      }
    } catch (error) {
      ctx.throwIfDone();
      if (++failures === ATTEMPTS_WITHOUT_PROGRESS) {
        throw connectionFailed(`${source.server} stopped sending at byte ${offset}`, error);
      }
    } finally {
      forget();
      body.destroy();
    }
  }
}
