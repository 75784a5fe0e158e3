/** The program's end of the port to its member: a channel like that over a socket, to a member that is always near. */

import type { MessagePort } from "node:worker_threads";
import {
  CallFailure,
  type Channel,
  type ChannelCall,
  type OutboundStream,
  type StreamEvents,
} from "../../../client/connection/channel.ts";
import { givenUp, overdue, unavailable, unreadable, unsendable } from "../../../client/connection/no-response.ts";
import { fromQuorate } from "../../../client/connection/no-space.ts";
import type { Clock, Scheduled } from "../../../environment.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import { type Parcel, Parcels, unpack } from "./message-batch.ts";
import { PortStream, type Receiver } from "./port-stream.ts";
import type { FromMember, FromProgram, Metadata } from "./protocol.ts";

export class PortChannel implements Channel {
  readonly endpoint: string;
  readonly #port: MessagePort;
  /** Not imported, because every program that imports the library loads this file. */
  readonly #receiveMessage = process.getBuiltinModule("node:worker_threads").receiveMessageOnPort;
  readonly #clock: Clock;
  readonly #parcels: Parcels<FromProgram>;
  readonly #calls = new PendingMap<Receiver>();
  #lastOpened: { readonly path: string; readonly metadata: Metadata } | null = null;
  #lastId = 0;
  #over: Error | null = null;
  #lost: ((reason: Error) => void) | null = null;
  #isTaking = false;

  /** @param endpoint for people; the port is closed by its owner */
  constructor(endpoint: string, port: MessagePort, clock: Clock) {
    this.endpoint = endpoint;
    this.#port = port;
    this.#clock = clock;
    this.#parcels = new Parcels(port, clock);
    port.on("message", (parcel: Parcel) => this.#takeAll(parcel));
  }

  call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    { timeoutMs, signal, metadata = {} }: ChannelCall,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { endpoint } = this;
      if (this.#over !== null) return reject(unavailable(endpoint, this.#over.message, false, this.#over));
      if (signal?.aborted === true) return reject(givenUp(endpoint, false));
      let bytes: Uint8Array;
      try {
        bytes = method.encode(request);
      } catch (problem) {
        return reject(unsendable(problem));
      }
      let timer: Scheduled | null = null;
      const end = (failure: CallFailure | null, answer?: Uint8Array): void => {
        this.#calls.delete(id);
        timer?.cancel();
        signal?.removeEventListener("abort", abort);
        if (answer === undefined) return reject(failure ?? unreadable(endpoint, method.path, "no message"));
        try {
          resolve(method.decode(answer));
        } catch (problem) {
          reject(unreadable(endpoint, method.path, problem));
        }
      };
      const giveUp = (failure: CallFailure): void => {
        this.#parcels.add({ is: "cancel", id });
        end(failure);
      };
      const abort = (): void => giveUp(givenUp(endpoint, true));
      const id = this.#open(method.path, metadata, {
        reply: (reply) => end(null, reply),
        answer: (answer) => end(null, answer),
        ended: end,
        lost: end,
      });
      this.#parcels.add({ is: "request", id }, bytes);
      // After the request has left, so that the member works meanwhile.
      this.#clock.afterEvent(() => {
        if (!this.#calls.has(id)) return;
        if (signal?.aborted === true) return abort();
        timer = this.#clock.after(timeoutMs, () => giveUp(overdue(endpoint, true)));
        signal?.addEventListener("abort", abort);
      });
    });
  }

  open<Request, Response>(
    method: Method<Request, Response>,
    events: StreamEvents<Response>,
    metadata: Metadata = {},
  ): OutboundStream<Request> {
    const stream = new PortStream(method, events, {
      tell: (message, bytes) => this.#parcels.add({ ...message, id }, bytes),
      over: () => this.#calls.delete(id),
      unreadable: (problem) => unreadable(this.endpoint, method.path, problem),
    });
    const id = this.#open(method.path, metadata, stream);
    const over = this.#over;
    if (over !== null) this.#clock.afterEvent(() => stream.lost(unavailable(this.endpoint, over.message, false, over)));
    return stream;
  }

  onLost(handle: (reason: Error) => void): void {
    this.#lost = handle;
  }

  /** Takes what has come already, before its turn. Whether there was anything. */
  hear(): boolean {
    // Within a message, what came later has to wait for the rest of it.
    if (this.#isTaking || this.#over !== null) return false;
    let heard = false;
    for (;;) {
      const next: { readonly message: Parcel } | undefined = this.#receiveMessage(this.#port);
      if (next === undefined) return heard;
      heard = true;
      this.#takeAll(next.message);
    }
  }

  /** The member is gone. */
  lose(reason: Error): void {
    if (this.#over !== null) return;
    this.#end(reason);
    this.#lost?.(reason);
  }

  close(): void {
    this.#lost = null;
    if (this.#over === null) this.#end(new Error("closed"));
  }

  #end(reason: Error): void {
    this.#over = reason;
    const calls = [...this.#calls];
    this.#calls.clear();
    for (const [id, call] of calls) {
      this.#parcels.add({ is: "cancel", id });
      call.lost(unavailable(this.endpoint, reason.message, true, reason));
    }
  }

  #open(path: string, metadata: Metadata, receiver: Receiver): number {
    const id = ++this.#lastId;
    this.#calls.set(id, receiver);
    const isSame = this.#lastOpened?.path === path && this.#lastOpened.metadata === metadata;
    this.#parcels.add(isSame ? { is: "reopen", id } : { is: "open", id, path, metadata });
    this.#lastOpened = { path, metadata };
    return id;
  }

  #takeAll(parcel: Parcel): void {
    this.#isTaking = true;
    try {
      unpack<FromMember>(parcel, (message, bytes) => this.#take(message, bytes));
    } finally {
      this.#isTaking = false;
    }
  }

  #take(message: FromMember, bytes: Uint8Array): void {
    const call = this.#calls.get(message.id);
    // It was given up.
    if (call === undefined) return;
    switch (message.is) {
      case "reply":
        return call.reply(bytes);
      case "answer":
        return call.answer(bytes);
      case "end": {
        const { error } = message;
        return call.ended(error === null ? null : fromQuorate(CallFailure.answered(error.status, error.text)));
      }
    }
  }
}
