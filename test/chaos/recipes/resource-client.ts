/** A competitor's connection to the referee. */
import { connect, type Socket } from "node:net";
import { type CompetitorMessage, jsonLineReader, type ResourceMessage } from "./messages.ts";

/** What wants an answer. */
type ResourceRequest = Extract<CompetitorMessage, { readonly call: number }>;
type WithoutCall<T> = T extends unknown ? Omit<T, "call"> : never;

export class ResourceClient {
  readonly #socket: Socket;
  readonly #waiting = new Map<number, (response: number | boolean) => void>();
  #calls = 0;

  private constructor(socket: Socket, onStop: () => void) {
    this.#socket = socket;
    socket.setEncoding("utf8");
    socket.on(
      "data",
      jsonLineReader((value) => {
        const message = value as ResourceMessage;
        if (message.type === "stop") return onStop();
        this.#waiting.get(message.call)?.(message.response);
        this.#waiting.delete(message.call);
      }),
    );
  }

  /** @param onStop the referee wants an end. @param onLost there is no referee any more */
  static async open(port: number, onStop: () => void, onLost: () => void): Promise<ResourceClient> {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true });
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    socket.once("connect", resolve);
    socket.once("error", reject);
    await promise;
    socket.on("close", onLost);
    return new ResourceClient(socket, onStop);
  }

  notify(message: Exclude<CompetitorMessage, ResourceRequest>): void {
    this.#send(message);
  }

  /** What the referee answers; never, if it is gone. */
  request(message: WithoutCall<ResourceRequest>): Promise<number | boolean> {
    const call = ++this.#calls;
    const { promise, resolve } = Promise.withResolvers<number | boolean>();
    this.#waiting.set(call, resolve);
    this.#send({ ...message, call });
    return promise;
  }

  close(): void {
    this.#socket.removeAllListeners("close");
    this.#socket.end();
  }

  #send(message: CompetitorMessage): void {
    this.#socket.write(`${JSON.stringify(message)}\n`);
  }
}
