/**
 * A fake member behind a `Channel`. A test scripts its responses, breaks its connections and sends messages on its
 * streams. Messages take 1 ms in each direction and are not encoded.
 */
import type { Clock } from "../../../../environment.ts";
import { GrpcStatus, type QuorateError } from "../../../../errors.ts";
import type { Method } from "../../../../shared/wire/methods.ts";
import {
  CallFailure,
  type Channel,
  type ChannelCall,
  type Dialler,
  type OutboundStream,
  type StreamEvents,
} from "../../channel.ts";

const LATENCY_MS = 1;

export interface ReceivedCall {
  readonly path: string;
  readonly request: unknown;
  readonly metadata: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

/** Handles a call by returning a response or throwing. It may return a promise that never settles. */
export type Script = (request: never, call: ReceivedCall) => unknown;

export function failure(code: string, status: GrpcStatus, mayHaveArrived: boolean): CallFailure {
  return new CallFailure(code, status, `scripted ${code}`, { mayHaveArrived });
}

/** Returns the failure that a client sees when a member responds with `error`. */
export function errorResponse(error: QuorateError): CallFailure {
  return CallFailure.answered(error.status, error.message);
}

export class ScriptedMember implements Dialler {
  readonly endpoint: string;
  readonly #clock: Clock;
  readonly #scripts = new Map<string, Script>();
  readonly #channels = new Set<ScriptedChannel>();
  /** Every call that the member received. */
  readonly calls: ReceivedCall[] = [];
  /** Every stream that was opened, in order. */
  readonly streams: ScriptedStream[] = [];
  /** The number of connection attempts. */
  dials = 0;
  /**
   * The error message with which connections are refused, or null to accept them. The special value "hangs" makes
   * connection attempts time out instead.
   */
  refusal: string | null = null;
  /**
   * While true, requests are dropped without a response. A stream that loses a message in this way drops all later
   * messages in both directions.
   */
  frozen = false;
  /** Called for each stream that is opened on a live connection, before the stream's first message. */
  onStream: (stream: ScriptedStream) => void = () => undefined;

  constructor(endpoint: string, clock: Clock) {
    this.endpoint = endpoint;
    this.#clock = clock;
  }

  /** Sets the handler for subsequent calls of `method`. */
  on(method: { readonly path: string }, script: Script): this {
    this.#scripts.set(method.path, script);
    return this;
  }

  /** Breaks all connections. Calls in flight fail with `mayHaveArrived` set. */
  breakAll(message = "broken"): void {
    for (const channel of this.#channels) channel.lose(new Error(message));
  }

  /** Returns the received calls of one method. */
  callsOf(method: { readonly path: string }): ReceivedCall[] {
    return this.calls.filter(({ path }) => path === method.path);
  }

  async dial(timeoutMs: number, signal?: AbortSignal): Promise<Channel> {
    this.dials++;
    const hangs = this.refusal === "hangs";
    await new Promise<void>((resolve, reject) => {
      signal?.addEventListener("abort", () => reject(failure("UNAVAILABLE", GrpcStatus.unavailable, false)));
      this.#clock.after(hangs ? timeoutMs : LATENCY_MS, resolve);
    });
    if (hangs)
      throw new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, "no connection in time", { mayHaveArrived: false });
    if (this.refusal !== null) {
      throw new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, this.refusal, { mayHaveArrived: false });
    }
    const channel = new ScriptedChannel(this, this.#clock, () => this.#channels.delete(channel));
    this.#channels.add(channel);
    return channel;
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#channels.size;
  }

  async handleCall(call: ReceivedCall): Promise<unknown> {
    this.calls.push(call);
    const script = this.#scripts.get(call.path);
    if (script === undefined) throw failure("UNIMPLEMENTED", GrpcStatus.unimplemented, true);
    return script(call.request as never, call);
  }
}

class ScriptedChannel implements Channel {
  readonly endpoint: string;
  readonly #member: ScriptedMember;
  readonly #clock: Clock;
  readonly #onClose: () => void;
  readonly #failureHandlers = new Set<(error: CallFailure) => void>();
  #onLost: ((reason: Error) => void) | null = null;
  #isClosed = false;

  constructor(member: ScriptedMember, clock: Clock, onClose: () => void) {
    this.endpoint = member.endpoint;
    this.#member = member;
    this.#clock = clock;
    this.#onClose = onClose;
  }

  call<Request, Response>(
    { path }: Method<Request, Response>,
    request: Request,
    { timeoutMs, signal, metadata = {} }: ChannelCall,
  ): Promise<Response> {
    if (this.#isClosed) return Promise.reject(failure("UNAVAILABLE", GrpcStatus.unavailable, false));
    return new Promise((resolve, reject) => {
      const end = (error: CallFailure): void => {
        this.#failureHandlers.delete(end);
        timer.cancel();
        reject(error);
      };
      const timer = this.#clock.after(timeoutMs, () =>
        end(failure("DEADLINE_EXCEEDED", GrpcStatus.deadlineExceeded, true)),
      );
      signal?.addEventListener("abort", () => end(failure("CANCELLED", GrpcStatus.cancelled, true)));
      this.#failureHandlers.add(end);
      const respond = (response: unknown): void => {
        if (!this.#failureHandlers.delete(end)) return;
        timer.cancel();
        resolve(response as Response);
      };
      this.#clock.after(LATENCY_MS, () => {
        if (this.#member.frozen) return;
        this.#member.handleCall({ path, request, metadata, timeoutMs }).then(
          (response) => this.#clock.after(LATENCY_MS, () => respond(response)),
          (error: unknown) =>
            this.#clock.after(LATENCY_MS, () => end(error instanceof CallFailure ? error : unexpected(error))),
        );
      });
    });
  }

  open<Request, Response>(
    { path }: Method<Request, Response>,
    events: StreamEvents<Response>,
    metadata: Readonly<Record<string, string>> = {},
  ): OutboundStream<Request> {
    const stream = new ScriptedStream(path, metadata, events, this.#clock, this.#member);
    if (this.#isClosed) {
      this.#clock.after(LATENCY_MS, () => stream.end(failure("UNAVAILABLE", GrpcStatus.unavailable, false)));
    } else {
      this.#failureHandlers.add((error) => stream.end(error));
      this.#member.streams.push(stream);
      this.#member.onStream(stream);
    }
    return stream.outbound;
  }

  onLost(handle: (reason: Error) => void): void {
    this.#onLost = handle;
  }

  lose(reason: Error): void {
    if (this.#isClosed) return;
    const onLost = this.#onLost;
    const handlers = [...this.#failureHandlers];
    this.close();
    for (const end of handlers)
      end(new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, reason.message, { mayHaveArrived: true }));
    onLost?.(reason);
  }

  close(): void {
    this.#isClosed = true;
    this.#onLost = null;
    this.#failureHandlers.clear();
    this.#onClose();
  }
}

function unexpected(error: unknown): CallFailure {
  return new CallFailure("UNKNOWN", GrpcStatus.unknown, String(error), { mayHaveArrived: true });
}

/** The member's end of a stream. */
export class ScriptedStream {
  readonly path: string;
  readonly metadata: Readonly<Record<string, string>>;
  /** The requests received so far. */
  readonly requests: unknown[] = [];
  /** Called with each request, after it has been added to `requests`. */
  onRequest: (request: never) => void = () => undefined;
  /** True if the client has canceled the stream. */
  canceled = false;
  readonly outbound: OutboundStream<unknown>;
  readonly #events: StreamEvents<unknown>;
  readonly #clock: Clock;
  readonly #member: ScriptedMember;
  #isClosed = false;
  #isDead = false;

  constructor(
    path: string,
    metadata: Readonly<Record<string, string>>,
    events: StreamEvents<unknown>,
    clock: Clock,
    member: ScriptedMember,
  ) {
    this.path = path;
    this.metadata = metadata;
    this.#events = events;
    this.#clock = clock;
    this.#member = member;
    this.outbound = {
      send: (request) => {
        clock.after(LATENCY_MS, () => {
          if (!this.#canDeliver()) return;
          this.requests.push(request);
          this.onRequest(request as never);
        });
      },
      pause: () => undefined,
      resume: () => undefined,
      cancel: () => {
        this.canceled = true;
        this.#isClosed = true;
      },
    };
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Sends a response, which arrives after `LATENCY_MS`. */
  send(response: unknown): void {
    this.#clock.after(LATENCY_MS, () => {
      if (this.#canDeliver()) this.#events.reply(response);
    });
  }

  /**
   * Returns true if a message can be delivered. Once one message is lost, all later ones are too, so the stream has no
   * gaps.
   */
  #canDeliver(): boolean {
    if (this.#member.frozen) this.#isDead = true;
    return !this.#isClosed && !this.#isDead;
  }

  /** Ends the stream immediately. */
  end(error: CallFailure | null): void {
    if (this.isClosed) return;
    this.#isClosed = true;
    this.#events.ended(error);
  }
}
