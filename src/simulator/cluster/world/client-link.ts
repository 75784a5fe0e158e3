/**
 * A simulated link between a client and one member. A call's messages are delayed but stay in order, and are dropped
 * while the link is cut. If the member's process dies, the client learns that the connection broke, but not the outcome
 * of its call.
 */

import type { QuorateError } from "../../../errors.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { Timeline } from "../../virtual/timeline.ts";
import type { Handle } from "./call.ts";
import type { WorldMember } from "./member.ts";

/** How a call ended for its client. */
export type CallEnd =
  | { readonly type: "ok" }
  | { readonly type: "error"; readonly error: QuorateError }
  /** The member was not serving, so the call was not executed. */
  | { readonly type: "refused" }
  /** The connection broke while the call was in flight. */
  | { readonly type: "lost" };

export interface ClientListener {
  message(bytes: Uint8Array): void;
  end(ending: CallEnd): void;
}

export interface ClientLinkOptions {
  readonly timeline: Timeline;
  readonly random: SeededRandom;
  readonly member: WorldMember;
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
}

export class ClientLink {
  readonly #options: ClientLinkOptions;

  constructor(options: ClientLinkOptions) {
    this.#options = options;
  }

  get member(): WorldMember {
    return this.#options.member;
  }

  /**
   * Starts a call. `listener.end` is called at most once, and never after a cut link has dropped one of the call's
   * messages.
   */
  call(path: string, request: Uint8Array, listener: ClientListener): LinkCall {
    const call = new LinkCall(this.#options, listener);
    call.begin(path, request);
    return call;
  }
}

export class LinkCall {
  readonly #options: ClientLinkOptions;
  readonly #listener: ClientListener;
  /** The incarnation of the member that accepted the call, or 0 if none has yet. */
  incarnation = 0;
  #handle: Handle | null = null;
  #closed = false;
  /** The arrival time of the latest message in each direction. Later messages must not overtake it. */
  #lastRequestAt = 0;
  #lastResponseAt = 0;
  /** Set once a message is dropped. As with TCP, no later message is delivered. */
  #severed = false;
  /** Messages buffered while the client is paused, or null if it is reading. */
  #unread: Uint8Array[] | null = null;

  constructor(options: ClientLinkOptions, listener: ClientListener) {
    this.#options = options;
    this.#listener = listener;
  }

  /** True if the call silently drops all further messages in both directions. */
  get severed(): boolean {
    return this.#severed;
  }

  begin(path: string, request: Uint8Array): void {
    this.#options.member.calls.add(this);
    this.#sendToMember(() => {
      const { member } = this.#options;
      const refused = (): void => this.#sendToClient(() => this.#end({ type: "refused" }));
      if (!member.serving) return refused();
      member.enter(() => {
        if (this.#closed) return;
        this.incarnation = member.incarnations;
        this.#handle = member.endpoint.call(path, request, {
          message: (bytes) => this.#sendToClient(() => this.#handleMessage(bytes)),
          response: (bytes) => this.#sendToClient(() => this.#handleUnaryResponse(bytes)),
          end: (error) => {
            if (error?.code === "INTERNAL") member.reportInternalError(`${path}: ${error.message}`);
            this.#sendToClient(() => this.#end(error === null ? { type: "ok" } : { type: "error", error }));
          },
        });
        if (this.#handle === null) refused();
      });
    });
  }

  send(bytes: Uint8Array): void {
    this.#sendToMember(() => this.#options.member.enter(() => this.#handle?.send(bytes)));
  }

  /** Cancels the call. The listener receives no further events. */
  cancel(): void {
    if (this.#closed) return;
    this.#close();
    this.#sendToMember(() => this.#options.member.enter(() => this.#handle?.cancel()), true);
  }

  /** Stops delivering messages to the listener until `resume`. */
  pause(): void {
    this.#unread ??= [];
  }

  resume(): void {
    const unread = this.#unread ?? [];
    this.#unread = null;
    for (const bytes of unread) this.#handleMessage(bytes);
  }

  /** Called when the member's process dies. */
  lost(): void {
    this.#handle = null;
    this.#sendToClient(() => this.#end({ type: "lost" }));
  }

  #handleMessage(bytes: Uint8Array): void {
    if (this.#closed) return;
    if (this.#unread !== null) {
      this.#unread.push(bytes);
      return;
    }
    const handle = this.#handle;
    if (handle !== null) this.#sendToMember(() => this.#options.member.enter(() => handle.read()));
    this.#listener.message(bytes);
  }

  #handleUnaryResponse(bytes: Uint8Array): void {
    this.#close();
    this.#listener.message(bytes);
    this.#listener.end({ type: "ok" });
  }

  #end(ending: CallEnd): void {
    this.resume();
    if (this.#closed) return;
    this.#close();
    this.#listener.end(ending);
  }

  #close(): void {
    this.#closed = true;
    this.#options.member.calls.delete(this);
  }

  #sendToMember(run: () => void, evenIfClosed = false): void {
    const { timeline, member } = this.#options;
    this.#lastRequestAt = Math.max(this.#lastRequestAt, timeline.now + this.#delay());
    timeline.at(this.#lastRequestAt, () => {
      this.#severed ||= member.cutFromClients;
      if (!this.#severed && (evenIfClosed || !this.#closed)) run();
    });
  }

  #sendToClient(run: () => void): void {
    const { timeline, member } = this.#options;
    this.#lastResponseAt = Math.max(this.#lastResponseAt, timeline.now + this.#delay());
    timeline.at(this.#lastResponseAt, () => {
      this.#severed ||= member.cutFromClients;
      if (!this.#closed && !this.#severed) run();
    });
  }

  #delay(): number {
    return this.#options.random.between(this.#options.minDelayMs, this.#options.maxDelayMs);
  }
}
